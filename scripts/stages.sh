# shellcheck shell=bash
# Runs the stages of ./dev test and reports the result and time of each. Sourced by ./dev.

stage_lines=()
failed_stages=0
background_pids=()
background_logs=

# stage_line NAME SECONDS CPU_SECONDS RESULT
stage_line() {
  printf '%-22s %4d:%02d %4d:%02d  %s' "$1" $(($2 / 60)) $(($2 % 60)) $(($3 / 60)) $(($3 % 60)) "$4"
}

# Sets `cpu_seconds` to the CPU time of the children that this shell has waited for.
read_cpu_seconds() {
  local stat fields
  read -r stat <"/proc/$BASHPID/stat"
  read -ra fields <<<"${stat##*) }"
  cpu_seconds=$(((fields[13] + fields[14]) / $(getconf CLK_TCK)))
}

# stage NAME COMMAND...: runs COMMAND and goes on if it fails. Do not call this in a condition,
# where bash would ignore `set -e` inside COMMAND.
stage() {
  local name=$1 start=$SECONDS status result=ok cpu_seconds cpu_start
  shift
  read_cpu_seconds
  cpu_start=$cpu_seconds
  echo "=== $name"
  set +e
  (
    set -e
    "$@"
  )
  status=$?
  set -e
  if ((status != 0)); then
    result=FAILED
    failed_stages=$((failed_stages + 1))
  fi
  read_cpu_seconds
  stage_lines+=("$(stage_line "$name" $((SECONDS - start)) $((cpu_seconds - cpu_start)) "$result")")
}

# skip_stage NAME REASON: lists a stage that cannot run. scripts/skips.py judges the reason.
skip_stage() {
  stage_lines+=("$(stage_line "$1" 0 0 skipped)")
  printf '%s\t%s\n' "$1" "$2" >>"${reports:?}/stages"
}

# required_stage NAME COMMAND...: a stage that the later ones need. If it fails, the script ends.
required_stage() {
  local failed_before=$failed_stages
  stage "$@"
  ((failed_stages == failed_before)) || finish_stages
}

# background_stage NAME COMMAND...: a stage that uses only the CPU time that the others leave. Its
# output and result come with join_background_stages.
background_stage() {
  [[ -n $background_logs ]] || background_logs=$(mktemp -d)
  local log=$background_logs/${#background_pids[@]}
  (
    local self=$BASHPID failed_before=$failed_stages
    chrt --idle --pid 0 "$self" || renice -n 19 -p "$self" || true
    stage "$@"
    echo "${stage_lines[-1]}" >"$log.line"
    ((failed_stages == failed_before))
  ) >"$log" 2>&1 &
  background_pids+=($!)
}

join_background_stages() {
  local i
  for i in "${!background_pids[@]}"; do
    wait "${background_pids[i]}" || failed_stages=$((failed_stages + 1))
    cat "$background_logs/$i"
    stage_lines+=("$(cat "$background_logs/$i.line" || echo 'a background stage was killed')")
  done
  [[ -z $background_logs ]] || rm -r "$background_logs"
  background_pids=()
  background_logs=
}

# Prints the table of stages and exits, with status 1 if a stage has failed.
finish_stages() {
  join_background_stages
  local result=ok cpu_seconds
  read_cpu_seconds
  ((failed_stages == 0)) || result=FAILED
  printf '%s\n' '=== stages (elapsed and CPU time, minutes:seconds)' "${stage_lines[@]}" \
    "$(stage_line total "$SECONDS" "$cpu_seconds" "$result")"
  exit $((failed_stages > 0))
}
