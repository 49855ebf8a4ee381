# A cluster of kvd processes on loopback, under .flotilla. Sourced by ./dev.

cluster_directory=$PWD/.flotilla
cluster_certs=$cluster_directory/certs

# A cluster that has certificates is secure until it is wiped.
cluster_secure() { [[ -f $cluster_certs/ca.crt ]]; }

node_listen() { echo "127.0.0.1:$((7100 + $1))"; }
node_http() { echo "127.0.0.1:$((7200 + $1))"; }

# node_running I: its process is there, and is ours.
node_running() {
  local pid_file=$cluster_directory/n$1/pid pid
  [[ -f $pid_file ]] || return 1
  pid=$(<"$pid_file")
  [[ $(readlink "/proc/$pid/exe" 2>/dev/null) == "$(pwd -P)/build/bin/kvd"* ]]
}

# cluster_endpoints COUNT
cluster_endpoints() {
  local i all=""
  for ((i = 1; i <= $1; i++)); do all+="$(node_listen "$i"),"; done
  echo "${all%,}"
}

# cluster_kvctl COUNT ARGUMENT...: runs kvctl as root, whichever credentials the shell exports.
cluster_kvctl() (
  local endpoints
  endpoints=$(cluster_endpoints "$1")
  unset "${!KVCTL_@}"
  if cluster_secure; then export KVCTL_TLS_DIR=$cluster_certs; fi
  build/bin/kvctl --endpoints "$endpoints" "${@:2}"
)

node_ready() {
  local target=("http://$(node_http "$1")/readyz")
  if cluster_secure; then
    target=(--cacert "$cluster_certs/ca.crt" "https://$(node_http "$1")/readyz")
  fi
  curl -sf --noproxy '*' "${target[@]}" >/dev/null
}

node_start() {
  local i=$1 count=$2 directory=$cluster_directory/n$1 security=()
  if cluster_secure; then
    security=(--tls-dir "$cluster_certs" --auth-default on --audit-log "$directory/audit.log")
  fi
  mkdir -p "$directory"
  nohup "$PWD/build/bin/kvd" --data-dir "$directory/data" --listen "$(node_listen "$i")" \
    --http-listen "$(node_http "$i")" --join "$(cluster_endpoints "$count")" \
    --bootstrap-expect "$count" "${security[@]}" </dev/null >>"$directory/kvd.log" 2>&1 &
  echo $! >"$directory/pid"
}

# node_ended I: within fifteen seconds.
node_ended() {
  local try
  for ((try = 0; try < 150; try++)); do
    node_running "$1" || return 0
    sleep 0.1
  done
  return 1
}

# wait_ready COUNT: every node says so, within twenty seconds.
wait_ready() {
  local i try
  for ((i = 1; i <= $1; i++)); do
    for ((try = 0; try < 200; try++)); do
      node_ready "$i" && continue 2
      if ! node_running "$i"; then
        echo "error: node $i exited. Its log ends with:" >&2
        tail -n 5 "$cluster_directory/n$i/kvd.log" >&2
        return 1
      fi
      sleep 0.1
    done
    echo "error: node $i is not ready after 20 s" >&2
    echo "hint:  see $cluster_directory/n$i/kvd.log" >&2
    return 1
  done
}

# Sets up_count and up_secure (0 or 1) from the arguments of `./dev up`.
# shellcheck disable=SC2034  # ./dev reads them.
read_up_arguments() {
  local argument
  up_count='' up_secure=0
  for argument in "$@"; do
    if [[ $argument == --secure ]]; then
      up_secure=1
    elif [[ $argument =~ ^[1-9]$ && -z $up_count ]]; then
      up_count=$argument
    else
      echo "error: ./dev up takes a number of nodes, 1 to 9, and the option --secure" >&2
      return 2
    fi
  done
  up_count=${up_count:-3}
}

# cluster_up COUNT SECURE
cluster_up() {
  local count=$1 secure=$2 i address
  local known
  if [[ -f $cluster_directory/size ]] && known=$(<"$cluster_directory/size") && ((known != count)); then
    echo "error: there is a cluster of $known nodes in $cluster_directory" >&2
    echo "hint:  \`./dev up $known\` starts it; \`./dev down --wipe\` removes it" >&2
    return 1
  fi
  if ((secure)) && [[ -f $cluster_directory/size ]] && ! cluster_secure; then
    echo "error: there is a plaintext cluster in $cluster_directory" >&2
    echo "hint:  \`./dev down --wipe\` removes it, with its data" >&2
    return 1
  fi
  for ((i = 1; i <= count; i++)); do
    node_running "$i" && continue
    address=$(node_http "$i")
    if (: <>"/dev/tcp/${address/://}") 2>/dev/null; then
      echo "error: node $i needs $address, but another process listens there" >&2
      echo "hint:  stop that process first; it may be \`kvd --dev\`, a container or another checkout's cluster" >&2
      return 1
    fi
  done
  mkdir -p "$cluster_directory"
  if ((secure)) && ! cluster_secure; then
    local said
    said=$(cluster_kvctl "$count" cert create --dir "$cluster_certs" \
      --hosts 127.0.0.1,localhost 2>&1) || { echo "$said" >&2; return 1; }
  fi
  echo "$count" >"$cluster_directory/size"
  for ((i = 1; i <= count; i++)); do
    node_running "$i" || node_start "$i" "$count"
  done
  wait_ready "$count"
  if cluster_secure; then cluster_kvctl "$count" auth enable >/dev/null; fi
  cluster_kvctl "$count" put greeting "hello, fleet" >/dev/null
  local value
  value=$(cluster_kvctl "$count" get greeting)
  print_cluster "$count" "$value"
}

# print_cluster COUNT GREETING
print_cluster() {
  local count=$1 value=$2 i endpoints scheme=http
  endpoints=$(cluster_endpoints "$count")
  if cluster_secure; then scheme=https; fi
  cat <<TEXT

$count nodes are up. A test write to the key \`greeting\` reads back as: $value

  console  $scheme://$(node_http 1)/ in a browser; every node serves it
  gRPC     $endpoints
  HTTP     $scheme://$(node_http 1)/metrics for node 1
  data     $cluster_directory/n1 and so on; each node's log is kvd.log there
  pids     $(for ((i = 1; i <= count; i++)); do printf 'n%s=%s ' "$i" "$(<"$cluster_directory/n$i/pid")"; done)
TEXT
  if cluster_secure; then
    cat <<TEXT
  certs    $cluster_certs
  audit    $cluster_directory/n1/audit.log and so on

TLS and authentication are on. With these variables, kvctl acts as root by its certificate:
  export KVCTL_ENDPOINTS=$endpoints
  export KVCTL_TLS_DIR=$(printf %q "$cluster_certs")
  build/bin/kvctl status
  build/bin/kvctl role add app && build/bin/kvctl role grant app write default --prefix app/
  build/bin/kvctl user add alice --role app         # asks for a password
  build/bin/kvctl --user alice put app/color blue   # allowed
  build/bin/kvctl --user alice get greeting         # denied
  build/bin/kvctl user add olga --role monitor      # a login for the console
  curl --cacert .flotilla/certs/ca.crt --cert .flotilla/certs/root.crt \\
    --key .flotilla/certs/root.key https://$(node_http 1)/metrics
  ./dev down
TEXT
    return
  fi
  cat <<TEXT

Try:
  export KVCTL_ENDPOINTS=$endpoints
  build/bin/kvctl status
  build/bin/kvctl doctor
  build/bin/kvctl put color blue && build/bin/kvctl get color
  build/bin/kvctl scan
  build/bin/kvctl leader transfer
  kill -9 \$(cat .flotilla/n1/pid)      # kills node 1; \`./dev up $count\` restarts it
  ./dev down
TEXT
}

# cluster_whole COUNT: every group has a leader and all its replicas, none far behind; within a
# minute. Before that, the loss of another node could stop a group.
cluster_whole() {
  local try
  for ((try = 0; try < 300; try++)); do
    cluster_kvctl "$1" group list -o plain 2>/dev/null |
      awk -F'\t' '{ groups++ } $3 == "?" || $6 > 1000 || $7 ~ / \?/ { exit bad = 1 }
                  END { exit bad || !groups }' && return 0
    sleep 0.2
  done
  echo "error: some group has not caught up within a minute: see \`kvctl group list\`" >&2
  return 1
}

cluster_restart() {
  local count i
  if [[ ! -f $cluster_directory/size ]]; then
    echo "error: there is no cluster in $cluster_directory: \`./dev up\` makes one" >&2
    return 1
  fi
  count=$(<"$cluster_directory/size")
  cluster_whole "$count"
  for ((i = 1; i <= count; i++)); do
    if node_running "$i"; then kill -TERM "$(<"$cluster_directory/n$i/pid")"; fi
    if ! node_ended "$i"; then
      echo "error: node $i did not stop within 15 s; see $cluster_directory/n$i/kvd.log" >&2
      return 1
    fi
    node_start "$i" "$count"
    wait_ready "$count"
    cluster_whole "$count"
    echo "node $i has restarted"
  done
}

cluster_down() {
  local directory pid i
  for directory in "$cluster_directory"/n*; do
    [[ -d $directory ]] || continue
    i=${directory##*/n}
    if node_running "$i"; then kill -TERM "$(<"$directory/pid")"; fi
  done
  for directory in "$cluster_directory"/n*; do
    [[ -d $directory ]] || continue
    i=${directory##*/n}
    if ! node_ended "$i"; then
      pid=$(<"$directory/pid")
      echo "node $i did not stop within 15 s: killing process $pid"
      kill -KILL "$pid"
    fi
    rm -f "$directory/pid"
  done
  if [[ ${1:-} == --wipe ]]; then
    rm -rf "$cluster_directory"
    echo "the cluster is down; its data is deleted"
  else
    echo "the cluster is down; its data is in $cluster_directory"
  fi
}
