# Planted bugs: those that a scripted test sees, and the hunt for the others. Sourced by ./dev.

regression_seeds=tests/sim/regression_seeds.txt

# check_regression_seeds [SPAN]: each seed must find its bug. With SPAN, a seed that does not is
# replaced by the first of the next SPAN seeds that does.
check_regression_seeds() {
  local span=${1:-0} status=0 rows row bug seed options found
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

# planted [--planted NAME] [the simulator's options], or planted --reseed
planted() {
  if [[ $* == --reseed ]]; then
    configure_preset planted
    compile build/planted --target flotilla_sim
    check_regression_seeds 1000
    return
  fi
  local name=all options=() status=0
  while (($#)); do
    case $1 in
      --planted) name=$2 && shift ;;
      --planted=*) name=${1#*=} ;;
      *) options+=("$1") ;;
    esac
    shift
  done
  configure_preset planted
  local scripted
  scripted=$(python3 scripts/planted_tests.py --list | paste -sd ,)
  local has_test=0
  [[ ,$scripted, != *,$name,* ]] || has_test=1
  if [[ $name == all ]] || ((has_test)); then
    python3 scripts/planted_tests.py build/planted "$name" || status=1
  fi
  if ((!has_test)); then
    compile build/planted --target flotilla_sim
    local elsewhere=$scripted
    if [[ $name == all ]]; then
      check_regression_seeds || status=1
      elsewhere+=,$(grep -o '^[a-z][a-z-]*' "$regression_seeds" | paste -sd ,)
    fi
    build/planted/bin/flotilla_sim --planted "$name" --except "$elsewhere" --seeds 1..1000 \
      "${options[@]}" || status=1
  fi
  return "$status"
}
