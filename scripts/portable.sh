# shellcheck shell=bash
# ./dev portable: builds and tests against conda-forge's current libraries. Sourced by ./dev.

portable_environment=$PWD/build/portable/env
portable_environment_file=deploy/conda/environment.yml

in_portable_environment() { micromamba run --prefix "$portable_environment" "$@"; }

# Creates the environment, unless it exists and was made from the present file.
create_portable_environment() {
  if ! require_micromamba './dev portable'; then
    echo "hint:  install it, or follow the steps for conda and mamba in docs/install.md" >&2
    return 1
  fi
  local made_from=$portable_environment/environment.yml
  if cmp -s "$portable_environment_file" "$made_from"; then return 0; fi
  echo "creating $portable_environment"
  rm -rf build/portable
  micromamba create --yes --quiet --prefix "$portable_environment" \
    --file "$portable_environment_file"
  cp "$portable_environment_file" "$made_from"
}

# portable [--build]
portable() {
  if [[ $* != '' && $* != --build ]]; then
    echo "error: ./dev portable takes no option but --build" >&2
    exit 2
  fi
  create_portable_environment
  in_portable_environment cmake --preset portable --log-level=WARNING
  if [[ $* == --build ]]; then
    in_portable_environment cmake --build build/portable --target kvd kvctl
    echo "programs are in $PWD/build/portable/bin"
    return
  fi
  # The label `debian` marks the tests that need Debian's packaging tools, linters or etcd.
  local ctest=(ctest --test-dir build/portable --output-on-failure --no-tests=error -j "$(nproc)")
  required_stage build in_portable_environment cmake --build build/portable
  stage 'unit tests' in_portable_environment "${ctest[@]}" -LE '^(sim|cluster|debian)$'
  stage 'process tests' in_portable_environment "${ctest[@]}" -L '^cluster$' -LE '^debian$'
  if [[ -x build/bin/kvd ]]; then
    stage 'with the Debian build' in_portable_environment \
      python3 tests/upgrade/other_build_check.py build/portable/bin build/bin/kvd
  fi
  finish_stages
}
