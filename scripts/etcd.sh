# shellcheck shell=bash
# Runs etcd's clients and Kubernetes on Flotilla. Sourced by ./dev.

# What the tests of the etcd API and gofmt add to `./dev setup`.
test_packages+=(etcd-client etcd-server golang-etcd-server-dev python3-etcd3 golang-go)

# run_etcd_test SCRIPT [--etcd] [TEST...]
run_etcd_test() {
  install_packages python3 etcd-server etcd-client
  [[ " $* " == *' --etcd '* ]] || build_programs
  exec /usr/bin/python3 "tests/etcd/$1" build/bin "${@:2}"
}

beside_etcd() {
  install_packages python3 etcd-server golang-go golang-etcd-server-dev strace
  build_programs
  PYTHONPATH=tests/cluster exec /usr/bin/python3 tests/beside/beside_etcd.py build/bin "$@"
}

etcd_clients() {
  install_packages golang-go golang-etcd-server-dev golang-github-stretchr-testify-dev \
    golang-golang-x-sync-dev patroni python3-etcd postgresql-15
  command -v npm >/dev/null || install_packages nodejs npm
  mkdir -p build/tools/etcd3
  cp tests/etcd/node/package{,-lock}.json build/tools/etcd3
  npm ci --prefix build/tools/etcd3 --prefer-offline --ignore-scripts --no-audit >/dev/null
  run_etcd_test clients_test.py "$@"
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

kubernetes() {
  install_packages openssl
  install_kubernetes
  run_etcd_test kubernetes_test.py "$@"
}
