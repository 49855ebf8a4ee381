# shellcheck shell=bash
# ./dev package and ./dev package-check. Sourced by ./dev.

package() {
  if (($#)); then
    echo "error: ./dev package and ./dev package-check take no options" >&2
    exit 2
  fi
  # shellcheck disable=SC2154  # The lists are in scripts/setup.sh.
  install_packages "${program_packages[@]}" "${packaging_packages[@]}"
  build_programs
  rm -rf build/packages
  deploy/debian/build-packages build build/packages
}

package_check() {
  if ((EUID != 0)); then
    echo "error: ./dev package-check must run as root, because it uses debootstrap" >&2
    exit 2
  fi
  package "$@"
  install_packages debootstrap systemd-container
  python3 tests/install/bare_system_check.py build/packages
}
