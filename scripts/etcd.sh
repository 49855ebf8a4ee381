# shellcheck shell=bash
# Runs etcd's clients and Kubernetes on Flotilla. Sourced by ./dev.

# What the tests of the etcd API and gofmt add to `./dev setup`.
test_packages+=(etcd-client etcd-server golang-etcd-server-dev python3-etcd3 python3-websocket
  python3-h2 python3-hpack golang-go)

beside_etcd() {
  setup
  install_packages strace
  build_programs
  PYTHONPATH=tests/cluster exec /usr/bin/python3 tests/beside/beside_etcd.py build/bin "$@"
}

etcd_sizes() {
  setup
  build_programs
  SIZE_TEST_KEYS=1050000 PYTHONPATH=tests/cluster \
    exec /usr/bin/python3 tests/cluster/etcd/ops_etcd_size_test.py build/bin "$@"
}

etcd_clients() {
  setup
  install_packages golang-github-stretchr-testify-dev golang-golang-x-sync-dev patroni \
    python3-etcd postgresql-15
  mkdir -p build/tools/etcd3
  cp tests/etcd/node/package{,-lock}.json build/tools/etcd3
  npm ci --prefix build/tools/etcd3 --prefer-offline --ignore-scripts --no-audit >/dev/null
  [[ " $* " == *' --etcd '* ]] || build_programs
  exec /usr/bin/python3 tests/etcd/clients_test.py build/bin "$@"
}

install_kubernetes() {
  local version=1.34.3 environment=$PWD/build/tools/kubernetes
  [[ ! -f $environment/installed-$version ]] || return 0
  require_micromamba 'installing Kubernetes'
  echo "installing kubernetes"
  rm -rf "$environment"
  micromamba create --yes --quiet --prefix "$environment" --override-channels \
    --channel conda-forge "kubernetes-server==$version" "kubernetes-client==$version" >/dev/null
  touch "$environment/installed-$version"
}

install_helm() {
  local version=4.2.0 environment=$PWD/build/tools/helm
  [[ ! -f $environment/installed-$version ]] || return 0
  require_micromamba 'installing Helm'
  echo "installing helm"
  rm -rf "$environment"
  micromamba create --yes --quiet --prefix "$environment" --override-channels \
    --channel conda-forge "kubernetes-helm==$version" >/dev/null
  touch "$environment/installed-$version"
}

# kubernetes [--etcd] [TEST...]: each TEST goes to the programs that define its class.
kubernetes() {
  local programs=(tests/etcd/{kubernetes,kubeadm,kubernetes_move,kubernetes_tenants}_test.py)
  local options=() names=() word program chosen status=0
  for word in "$@"; do
    if [[ $word == -* ]]; then
      options+=("$word")
    elif grep -q "^class ${word%%.*}(" "${programs[@]}"; then
      names+=("$word")
    else
      usage_error "there is no test $word in ${programs[*]}"
    fi
  done
  setup
  install_packages python3-yaml
  install_kubernetes
  [[ " $* " == *' --etcd '* ]] || build_programs
  for program in "${programs[@]}"; do
    chosen=()
    for word in "${names[@]}"; do
      if grep -q "^class ${word%%.*}(" "$program"; then chosen+=("$word"); fi
    done
    ((${#names[@]} == 0 || ${#chosen[@]} > 0)) || continue
    /usr/bin/python3 "$program" build/bin "${options[@]}" "${chosen[@]}" || status=1
  done
  return "$status"
}

# The files of the image that the chart's test runs, apart from Flotilla and its libraries.
make_debian_root() {
  [[ ! -d build/debian-root ]] || return 0
  echo "making a Debian 12 tree with debootstrap"
  rm -rf --one-file-system build/debian-root.new
  debootstrap --variant=minbase bookworm build/debian-root.new >/dev/null
  mv build/debian-root.new build/debian-root
}

helm_check() {
  ((EUID == 0)) || usage_error './dev helm runs a kubelet, so it needs root'
  setup
  install_packages iptables containerd runc containernetworking-plugins dnsmasq-base debootstrap
  install_kubernetes
  install_helm
  build_programs
  make_debian_root
  exec /usr/bin/python3 tests/helm/helm_test.py build/bin "$@"
}
