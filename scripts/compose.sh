# The image, and the check of the compose files on a real engine. Sourced by ./dev.

# An engine that runs, or an error that says what is wrong.
docker_ready() {
  install_packages docker.io docker-compose
  docker info >/dev/null 2>&1 && return 0
  if ((EUID == 0)); then service docker start >/dev/null 2>&1 || true; fi
  local try
  for ((try = 0; try < 100; try++)); do
    docker info >/dev/null 2>&1 && return 0
    sleep 0.1
  done
  echo "error: no Docker engine answers: $(docker info 2>&1 | tail -n 1)" >&2
  echo "hint:  start dockerd, or join the group \`docker\`" >&2
  return 1
}

# debian:bookworm-slim, from the registry or, where that cannot be reached, from Debian's mirror.
base_image() {
  docker image inspect debian:bookworm-slim >/dev/null 2>&1 && return 0
  docker pull -q debian:bookworm-slim 2>/dev/null && return 0
  echo "the registry does not answer: making debian:bookworm-slim with debootstrap"
  install_packages debootstrap
  local root
  root=$(mktemp -d)
  debootstrap --variant=minbase bookworm "$root" >/dev/null
  # Like the real image, it gets the security archive, which has Clang 22.
  # shellcheck disable=SC2016  # APT expands these.
  apt-get indextargets --no-release-info --format 'deb $(REPO_URI) $(RELEASE) main' |
    grep ' bookworm-security ' | sort -u >>"$root/etc/apt/sources.list"
  tar -C "$root" -c . | docker import - debian:bookworm-slim >/dev/null
  rm -rf "$root"
}

# The image that the build takes micromamba from. Without a registry, it gets this machine's.
micromamba_image() {
  local name=mambaorg/micromamba:2
  docker image inspect $name >/dev/null 2>&1 && return 0
  docker pull -q $name 2>/dev/null && return 0
  require_micromamba 'building the image without a registry' || return
  echo "the registry does not answer: making $name from this machine's micromamba"
  tar -C "$(dirname "$(command -v micromamba)")" -ch --transform 's,^,bin/,' micromamba |
    docker import - $name >/dev/null
}

# Prints the path of Compose 2, which Debian 12 does not have, from conda-forge.
compose_v2() {
  local environment=$PWD/build/compose
  if [[ ! -x $environment/bin/docker-compose ]]; then
    require_micromamba 'testing Compose 2' || return
    micromamba create --yes --quiet --prefix "$environment" --channel conda-forge \
      'docker-compose=2' >&2 || return
  fi
  echo "$environment/bin/docker-compose"
}

# compose_check [3|5]: both when not said.
compose_check() {
  local count program
  program=$(compose_v2) # first, so that a missing micromamba is reported before the long steps
  install_packages python3 openssl
  docker_ready
  base_image
  micromamba_image
  provide_ca_bundle
  echo "the first run builds the image, which takes minutes"
  docker build -q -t flotilla-prometheus deploy/prometheus >/dev/null
  (($#)) || set -- 3 5
  for count in "$@"; do python3 tests/compose/compose_check.py "$count" /usr/bin/docker-compose; done
  python3 tests/compose/secure_check.py /usr/bin/docker-compose
  # BuildKit has a cache of its own, and would compile everything a second time.
  export DOCKER_BUILDKIT=${DOCKER_BUILDKIT:-0}
  for count in "$@"; do python3 tests/compose/compose_check.py "$count" "$program"; done
  python3 tests/compose/secure_check.py "$program"
}
