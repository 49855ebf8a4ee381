# Planted bugs: those that a scripted test sees, and the hunt for the others. Sourced by ./dev.

regression_seeds=tests/sim/regression_seeds.txt

planted_bugs() { sed -nE 's/^FLOTILLA_PLANT\(\w+, "([a-z-]+)".*/\1/p' base/planted.inc; }

# check_regression_seeds SPAN: each seed must find its bug. One that does not is replaced by the
# first of the next SPAN seeds that does.
check_regression_seeds() {
  local span=$1 status=0 rows row bug seed options found
  mapfile -t rows < <(grep '^[a-z]' "$regression_seeds")
  for row in "${rows[@]}"; do
    read -r bug seed options <<<"$row"
    # shellcheck disable=SC2086  # The options are words.
    found=$(build/planted/bin/flotilla_sim --planted "$bug" --seeds "$seed..$((seed + span))" \
      $options | sed -nE "s/^\| $bug \| ([0-9]+) .*/\1/p") || true
    if [[ -z $found ]]; then
      echo "error: seed $seed no longer finds $bug; run \`./dev planted --reseed\`" >&2
      status=1
      continue
    fi
    echo "seed $found finds $bug"
    ((found == seed)) || sed -i -E "s/^($bug +)$seed/\1$found/" "$regression_seeds"
  done
  return "$status"
}

# hunt_part I/N [OPTION...]: hunts every Nth of the bugs that have no test and no regression seed.
hunt_part() {
  if [[ ! $1 =~ ^([1-9][0-9]*)/([1-9][0-9]*)$ ]] || ((BASH_REMATCH[1] > BASH_REMATCH[2])); then
    usage_error '--part takes I/N, as in 2/8'
  fi
  local known others
  known=$(python3 scripts/planted_tests.py --list && grep -o '^[a-z][a-z-]*' "$regression_seeds")
  others=$(planted_bugs | grep -vxF "$known" | sed "${1/\//\~}d")
  build/planted/bin/flotilla_sim --planted all --seeds 1..1000 \
    --except "$(grep . <<<"$known"$'\n'"$others" | paste -sd ,)" "${@:2}"
}

# planted [--planted NAME | --known | --part I/N | --reseed] [the simulator's options]
planted() {
  local mode=all argument='' options=()
  while (($#)); do
    case $1 in
      --planted | --part)
        (($# > 1)) || usage_error "$1 needs a value"
        mode=${1#--} argument=$2 && shift
        ;;
      --planted=*) mode=planted argument=${1#*=} ;;
      --known | --reseed) mode=${1#--} ;;
      *) options+=("$1") ;;
    esac
    shift
  done
  [[ $argument != all ]] || mode=all
  configure_preset planted
  if [[ $mode == planted ]] && grep -qxF -- "$argument" <(python3 scripts/planted_tests.py --list); then
    exec python3 scripts/planted_tests.py build/planted "$argument"
  fi
  compile build/planted --target flotilla_sim
  case $mode in
    reseed) check_regression_seeds 1000 ;;
    planted) build/planted/bin/flotilla_sim --planted "$argument" --seeds 1..1000 "${options[@]}" ;;
    part) hunt_part "$argument" "${options[@]}" ;;
    *)
      stage 'scripted tests' python3 scripts/planted_tests.py build/planted all
      stage 'regression seeds' check_regression_seeds 0
      [[ $mode == known ]] || stage hunt hunt_part 1/1 "${options[@]}"
      finish_stages
      ;;
  esac
}
