# shellcheck shell=bash
# ./dev test. Sourced by ./dev.

# How many tests with real processes run at a time. They mostly wait.
process_test_jobs=$(($(nproc) + 1))
# The names of the tests to run, as a pattern.
chosen_tests=.
# The label of the tests to leave out, as a pattern.
omitted_label='^$'

# run_ctest_in DIRECTORY OPTION...: within ./dev test, it leaves a report for scripts/skips.py.
run_ctest_in() {
  local report=()
  [[ -z ${reports:-} ]] || report=(--output-junit "$(mktemp -u -p "$reports").xml"
    --test-output-size-passed 10000000 --test-output-size-failed 10000000)
  # Passed cases would push the failed one out of the excerpt that a CI system keeps.
  ctest --output-on-failure --no-tests=error -j "$(nproc)" "${report[@]}" --test-dir "$@" |
    sed -u '/^\[ RUN  /{N;/\n\[ *OK \]/d}'
}
run_ctest() { run_ctest_in build "$@"; }

# has_chosen_tests OPTION...: whether CTest's options select one of the chosen tests.
has_chosen_tests() { [[ $(ctest --test-dir build -N -R "$chosen_tests" "$@") == *'Test '*'#'* ]]; }

# run_chosen_tests DIRECTORY LABEL OPTION...
run_chosen_tests() { run_ctest_in "$1" -R "$chosen_tests" -L "^$2\$" -LE "$omitted_label" "${@:3}"; }

name_long_tests() {
  echo 'left to ./dev test --long:'
  ctest --test-dir build -N -L '^long$' | sed -n 's/^ *Test *#[0-9]*: /  /p'
  echo '  the simulator under ASan, and the comparison of its traces'
}

# The newest commit before HEAD, or HEAD itself, at which the whole of ./dev test has passed here.
last_tested_commit() {
  local commit
  for commit in $(git rev-list --max-count=200 HEAD); do
    [[ ! -f ${DEV_CACHE:?}/tested/$commit ]] || { echo "$commit" && return; }
  done
  git merge-base HEAD '@{upstream}' 2>/dev/null || echo HEAD
}

record_tested_commit() {
  [[ -n $1 && $(clean_commit) == "$1" ]] || return 0
  mkdir -p "$DEV_CACHE/tested"
  touch "$DEV_CACHE/tested/$1"
}

# Prints HEAD, unless the working tree differs from it or is no repository.
clean_commit() {
  [[ -n $(git status --porcelain 2>&1) ]] || git rev-parse HEAD
}

# run_tests [--quick] [--long] [--strict] [--changed [COMMIT]]
run_tests() {
  local quick=0 long=0 strict=() base='' targets=(all) commit
  while (($#)); do
    case $1 in
      --quick) quick=1 ;;
      --long) long=1 ;;
      --strict) strict=(--strict) ;;
      --changed)
        quick=1 long=1
        if [[ ${2:--} == -* ]]; then base=$(last_tested_commit); else base=$2 && shift; fi
        git rev-parse --verify --quiet "$base^{commit}" >/dev/null ||
          usage_error "--changed: $base is not a commit"
        ;;
      *) usage_error './dev test takes --quick, --long, --strict and --changed [COMMIT]' ;;
    esac
    shift
  done
  ((long)) || omitted_label='^long$'
  commit=$(clean_commit)
  reports=$PWD/build/reports
  rm -rf "$reports" && mkdir -p "$reports"

  required_stage setup configure
  # What does not depend on real time runs at idle priority, in the time that the others leave.
  local asan=0
  if ((quick)); then
    echo 'ASan is left out, as requested'
  elif sanitizer_runs address,undefined; then
    asan=1
    ((!long)) || asan_share+=("${long_asan_share[@]}")
    background_stage 'ASan build' build_asan_share "$long"
  else
    skip_stage ASan 'this machine does not run programs with -fsanitize=address,undefined'
  fi
  stage 'project rules' python3 scripts/check.py
  stage protos scripts/check_protos.py
  if [[ -n $base ]]; then
    required_stage 'affected tests' python3 scripts/affected.py build "$base" "$reports"
    chosen_tests="^($(paste -sd '|' "$reports/tests" | sed 's/^$/no test/'))\$"
    mapfile -t targets <"$reports/targets"
  fi
  # The next two stages need the generated headers.
  required_stage build compile build --target flotilla_api "${targets[@]}"
  background_stage lint with_fast_heap python3 scripts/lint.py
  stage 'public headers' python3 scripts/check_headers.py build
  # Two runs of CTest in one directory would share their log files.
  ! has_chosen_tests -L '^sim$' || background_stage simulator run_chosen_tests build/tests/sim sim
  ! has_chosen_tests -LE '^(sim|cluster)$' ||
    stage 'unit tests' run_ctest -R "$chosen_tests" -LE '^(sim|cluster)$'
  ! has_chosen_tests -L '^cluster$' ||
    stage 'process tests' run_chosen_tests build cluster -j "$process_test_jobs"
  join_background_stages
  ((!asan)) || stage 'ASan tests' run_asan_share
  ((!asan || !long)) || stage 'same traces' compare_compilers
  ((long)) || name_long_tests
  stage skips python3 scripts/skips.py "$reports" "${strict[@]}"
  # shellcheck disable=SC2154  # scripts/stages.sh counts them.
  ((quick || failed_stages)) || record_tested_commit "$commit"
  finish_stages
}
