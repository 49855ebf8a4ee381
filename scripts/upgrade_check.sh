# shellcheck shell=bash
# ./dev upgrade-check and ./dev soak, which build earlier releases and upgrade from them. Sourced by
# ./dev.

# The oldest and the newest release. docs/upgrades.md has the commits of the others.
earlier_releases=(68d4c9f 7cc27e5)

# build_release COMMIT DIRECTORY: leaves kvd and kvctl in DIRECTORY/bin, unless they are there.
build_release() {
  local commit=$1 directory=$2
  [[ ! -d $directory/bin ]] || return 0
  if ! git rev-parse --verify --quiet "$commit^{commit}" >/dev/null; then
    echo "error: this checkout lacks an earlier release, commit $commit" >&2
    echo "hint:  run \`git fetch --unshallow\`, or pass --old-bin DIR with its kvd and kvctl" >&2
    return 1
  fi
  # Their presets name this compiler.
  install_packages clang-19 lld-19
  echo "building $commit in $directory"
  mkdir -p "$directory/source"
  git archive "$commit" | tar -x -C "$directory/source"
  cmake -S "$directory/source" --preset release -DFLOTILLA_TESTS=OFF >/dev/null
  compile "$directory/source/build" --target kvd kvctl
  mv "$directory/source/build/bin" "$directory/bin"
  rm -r "$directory/source"
}

# upgrade_check [--from COMMIT] [--old-bin DIR] [--new-bin DIR]
upgrade_check() {
  local commit commits=("${earlier_releases[@]}")
  if [[ ${1:-} == --from ]]; then
    [[ ${2:-} =~ ^[0-9a-f]{7,40}$ ]] || usage_error '--from takes the commit of a release'
    commits=("$2")
    shift 2
  fi
  local check=(python3 tests/upgrade/upgrade_check.py build/bin "$@")
  # Mistakes in the options are reported before the builds, which take minutes.
  "${check[@]}" --check-options
  [[ " $* " != *' --help '* && " $* " != *' -h '* ]] || return 0
  build_quietly kvd kvctl bank lists diary
  [[ $* != *--old-bin* ]] || exec "${check[@]}"
  for commit in "${commits[@]}"; do
    build_release "$commit" "${DEV_CACHE:?}/releases/$commit"
    "${check[@]}" --old-bin "$DEV_CACHE/releases/$commit/bin"
  done
}

# soak [--old-bin DIR] [OPTION...]
soak() {
  local commit=${earlier_releases[-1]} check=(tests/soak/soak.py build/bin)
  setup
  "${check[@]}" "$@" --check-options
  [[ " $* " != *' --help '* && " $* " != *' -h '* ]] || return 0
  install_packages openssl
  install_kubernetes
  build_quietly kvd kvctl bank lists disk_faults
  [[ $* == *--old-bin* ]] || build_release "$commit" "${DEV_CACHE:?}/releases/$commit"
  exec "${check[@]}" --old-bin "$DEV_CACHE/releases/$commit/bin" "$@"
}
