# shellcheck shell=bash
# ./dev package and ./dev package-check. Sourced by ./dev.

# package [--quick]
package() {
  [[ $* == '' || $* == --quick ]] ||
    usage_error './dev package and ./dev package-check take no option but --quick'
  # shellcheck disable=SC2154  # The lists are in scripts/setup.sh.
  install_packages "${program_packages[@]}" "${packaging_packages[@]}"
  build_programs
  local kvd=build/bin/kvd
  if [[ $* != --quick ]]; then
    optimize
    kvd=build/optimized/bin/kvd
  fi
  rm -rf build/packages
  deploy/debian/build-packages build build/packages $kvd
  deploy/tarball/build-tarball build/packages/flotilla_*.deb build/packages
}

package_check() {
  ((EUID == 0)) || usage_error './dev package-check must run as root, because it uses debootstrap'
  package "$@"
  install_packages debootstrap systemd-container busybox-static openssl
  python3 tests/install/bare_system_check.py build/packages
  python3 tests/install/tarball_check.py build/packages
}
