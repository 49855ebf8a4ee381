# Installing what the project needs, from Debian 12 and conda-forge. Sourced by ./dev.

# What it takes to build kvd and kvctl, and to start them with `./dev up`.
program_packages=(
  binutils libc6-dev lld ninja-build ccache pkg-config curl
  libgrpc++-dev libprotobuf-dev protobuf-compiler protobuf-compiler-grpc librocksdb-dev
  libsnappy-dev libbz2-dev liblz4-dev libzstd-dev zlib1g-dev
  libabsl-dev libfmt-dev libspdlog-dev libcli11-dev libtomlplusplus-dev prometheus-cpp-dev
  libmicrohttpd-dev libssl-dev libisal-dev libxxhash-dev libedit-dev libjemalloc-dev
  libcrypt-dev libnghttp2-dev libyaml-cpp-dev
  libcurl4-openssl-dev libpugixml-dev nlohmann-json3-dev ca-certificates
)
# What `./dev package` adds.
packaging_packages=(dpkg-dev python3)
# What the optimized kvd adds.
optimizing_packages=(clang-22 lld-22 llvm-22 xz-utils patch libprotoc-dev libc-ares-dev libre2-dev)
# What the tests and the linters add.
test_packages=(
  clang-22 lld-22 llvm-22 libclang-rt-22-dev clang-tidy-22 clang-format-22 git procps iproute2
  nftables openssl libgtest-dev libgmock-dev libbenchmark-dev librapidcheck-dev python3-grpcio
  python3-protobuf python3-pip python3-setuptools python3-venv python3-wheel systemd flake8 mypy
  shellcheck zsh fish groff-base chromium chromium-driver python3-selenium fonts-liberation
)

# install_packages NAME...: quick when all are there.
install_packages() {
  local missing=() package
  if ! command -v dpkg-query >/dev/null; then
    echo "error: this command installs Debian 12 packages, and this system has no dpkg" >&2
    echo "hint:  on other distributions, use \`./dev portable\`; see docs/install.md" >&2
    return 1
  fi
  for package in "$@"; do
    dpkg-query -W -f='${db:Status-Status}' "$package" 2>/dev/null | grep -qx installed ||
      missing+=("$package")
  done
  ((${#missing[@]})) || return 0
  local as_root=()
  if ((EUID != 0)); then
    if ! command -v sudo >/dev/null; then
      echo "error: packages are missing: ${missing[*]}" >&2
      echo "hint:  run \`./dev setup\` as root, or install sudo" >&2
      return 1
    fi
    as_root=(sudo)
  fi
  echo "installing ${missing[*]}"
  "${as_root[@]}" apt-get update -qq
  "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq \
    --no-install-recommends "${missing[@]}" >/dev/null && return 0
  echo "hint:  APT's sources must include bookworm-security, as in Debian's installer and images" >&2
  return 1
}

# has_version LEAST COMMAND...: whether the first version that COMMAND prints is LEAST or newer.
has_version() {
  local found
  found=$("${@:2}" 2>/dev/null | grep -m 1 -oE '[0-9]+(\.[0-9]+)+') || return 1
  printf '%s\n' "$1" "$found" | sort --version-sort --check=quiet
}

# Debian 12's own versions of these are too old.
require_toolchain() {
  local missing=()
  has_version 16 g++ -dumpfullversion || missing+=('GCC 16')
  has_version 4.4 cmake --version || missing+=('CMake 4.4')
  has_version 26 node --version || missing+=('Node.js 26')
  ((${#missing[@]})) || return 0
  printf 'error: the build needs %s or newer on the PATH\n' "${missing[@]}" >&2
  echo "hint:  scripts/install-toolchain installs all that it needs; see docs/install.md" >&2
  return 1
}

# require_micromamba WHAT: fails, saying that WHAT needs it, unless micromamba is on the PATH.
require_micromamba() {
  command -v micromamba >/dev/null && return 0
  echo "error: $1 needs micromamba, which is not on the PATH" >&2
  return 1
}

# Installs SeaweedFS, the S3 server of the tests, which Debian 12 does not have.
install_s3_server() {
  # 4.18 holds back writes for 15 s after each start.
  local version=4.09 environment=$PWD/build/tools/seaweedfs
  [[ ! -f $environment/installed-$version ]] || return 0
  command -v micromamba >/dev/null || return
  echo "installing seaweedfs"
  rm -rf "$environment"
  micromamba create --yes --quiet --prefix "$environment" --override-channels \
    --channel conda-forge "seaweedfs==$version" >/dev/null || return
  touch "$environment/installed-$version"
}

setup() {
  require_toolchain || return
  install_packages "${program_packages[@]}" "${packaging_packages[@]}" "${test_packages[@]}"
  # The build and the other tests work without it.
  install_s3_server ||
    echo "warning: the S3 tests need SeaweedFS: put \`micromamba\` or \`weed\` on the PATH" >&2
}
