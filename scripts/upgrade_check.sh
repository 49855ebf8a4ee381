# shellcheck shell=bash
# ./dev upgrade-check: builds the previous release and runs a rolling upgrade. Sourced by ./dev.

previous_release=68d4c9f

# build_previous_release DIRECTORY: leaves kvd and kvctl in DIRECTORY/bin, unless they are there.
build_previous_release() {
  local directory=$1
  [[ ! -d $directory/bin ]] || return 0
  if ! git rev-parse --verify --quiet "$previous_release^{commit}" >/dev/null; then
    echo "error: this checkout lacks the previous release, commit $previous_release" >&2
    echo "hint:  run \`git fetch --unshallow\`, or pass --old-bin DIR with its kvd and kvctl" >&2
    return 1
  fi
  echo "building $previous_release in $directory"
  mkdir -p "$directory/source"
  git archive "$previous_release" | tar -x -C "$directory/source"
  cmake -S "$directory/source" --preset release -DFLOTILLA_TESTS=OFF >/dev/null
  compile "$directory/source/build" --target kvd kvctl
  mv "$directory/source/build/bin" "$directory/bin"
  rm -r "$directory/source"
}

# upgrade_check [--old-bin DIR] [--new-bin DIR]
upgrade_check() {
  local old=build/releases/$previous_release
  local check=(env PYTHONPATH=tests/cluster python3 tests/upgrade/upgrade_check.py build/bin
    --old-bin "$old/bin" "$@")
  # Mistakes in the options are reported before the builds, which take minutes.
  "${check[@]}" --check-options
  [[ " $* " != *' --help '* && " $* " != *' -h '* ]] || return 0
  build_quietly kvd kvctl bank lists diary
  [[ $* == *--old-bin* ]] || build_previous_release "$old"
  exec "${check[@]}"
}
