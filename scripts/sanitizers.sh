# Tests under sanitizers, fuzzing, and damaged data directories. Sourced by ./dev.

# gRPC, protobuf and RocksDB are Debian's, not instrumented; tsan.supp says what follows from that.
sanitizer_options() {
  export TSAN_OPTIONS="suppressions=$PWD/scripts/tsan.supp ignore_noninstrumented_modules=1"
  export ASAN_OPTIONS="handle_sigill=1"
  export UBSAN_OPTIONS="print_stacktrace=1"
  export LSAN_OPTIONS="suppressions=$PWD/scripts/lsan.supp print_suppressions=0"
}

# Tests of what has threads. The rest has none, and would only be slow.
threaded='base_test|executor_test|task_test|raft_log_threads_test|raft_log_test|raft_transport_test'
threaded+='|client_stress_test|client_grpc_test|kvd_parts_test|kv_test|apply_pump_test'
threaded+='|shard_test|node_parts_test|client_parts_test|group_parts_test'
threaded+='|group_retire_test|kv_split_test|storage_test|fuzz_direct_transport'
# Only in real processes do a node's parts run on several threads. cluster_test is left out: it
# has latency bounds that instrumented programs miss.
threaded_clusters='nodes_test|transactions_test|replication_cluster_test'
threaded_clusters+='|cluster_ops_lease_test|cluster_ops_watch_test|cluster_ops_watch_access_test'
threaded_clusters+='|cluster_ops_etcd_operation_test|cluster_ops_etcd_auth_test|cluster_ops_etcdctl_test'
threaded_clusters+='|cluster_ops_tls_test|cluster_ops_backup_test|cluster_ops_verify_test'
threaded_clusters+='|cluster_ops_doctor_test|cluster_ops_etcd_import_test'
threaded_clusters+='|cluster_ops_etcd_list_test|cluster_ops_etcd_memory_test'
threaded_clusters+='|cluster_ops_many_calls_test|cluster_ops_etcd_web_socket_test'
threaded_clusters+='|cluster_ops_etcd_grpc_test|cluster_ops_etcd_stop_test'
threaded_clusters+='|cluster_ops_request_floods_test|cluster_ops_etcd_http2_test'
threaded_clusters+='|cluster_ops_tenant_test|cluster_ops_tenant_isolation_test'
threaded_clusters+='|cluster_ops_tenant_quota_test'

# The programs that ./dev test runs under ASan. The fuzz targets run their stored corpora.
asan_share=(
  base_test executor_test task_test raft_log_test raft_transport_codec_test
  fuzz_command fuzz_log_record fuzz_peer_batch fuzz_snapshot_wire
)
# These need a whole node compiled, as the simulator does, so only --long adds them.
long_asan_share=(fuzz_shard_codec)

configure_preset() {
  setup
  cmake --preset "$1" >"/dev/null"
}

# run_sanitized PRESET TESTS: builds the tests of that pattern (targets have the tests' names), runs
# them.
run_sanitized() {
  local preset=$1 pattern=$2 targets=()
  local build=build/$preset
  mapfile -t targets < <(ctest --test-dir "$build" -N -R "^($pattern)\$" |
    sed -n 's/^ *Test *#[0-9]*: //p')
  compile "$build" --target "${targets[@]}"
  sanitizer_options
  ctest --test-dir "$build" -R "^($pattern)\$" --output-on-failure -j "$(nproc)"
}

# run_sanitized_clusters PRESET OPTION...: runs the tests with real processes that CTest's options
# select. Nodes are killed, so their exit status does not tell of a report.
run_sanitized_clusters() {
  local logs=$PWD/build/$1/reports status=0
  rm -rf "$logs" && mkdir "$logs"
  local path="log_path=$logs/report"
  ASAN_OPTIONS+=" $path" UBSAN_OPTIONS+=" $path" TSAN_OPTIONS+=" $path" \
    run_ctest_in "build/$1" -L '^cluster$' "${@:2}" || status=1
  if compgen -G "$logs/*" >/dev/null; then
    grep -h SUMMARY "$logs"/* | sort | uniq -c || true
    echo "error: the sanitizer wrote reports to $logs" >&2
    status=1
  fi
  return "$status"
}

# asan [OPTION...]: all tests under AddressSanitizer and UndefinedBehaviorSanitizer, leaks included,
# or those that CTest's options select. --processes selects the tests with real processes.
asan() {
  configure_preset asan
  required_stage build compile build/asan
  sanitizer_options
  case ${1:-} in
    --processes) run_sanitized_clusters asan "${@:2}" ;;
    '')
      stage 'unit tests and seeds' run_ctest_in build/asan -LE '^cluster$'
      stage 'process tests' run_sanitized_clusters asan
      finish_stages
      ;;
    *) run_ctest_in build/asan "$@" ;;
  esac
}

# Everything that has threads under ThreadSanitizer.
tsan() {
  configure_preset tsan
  stage 'unit tests' run_sanitized tsan "$threaded"
  required_stage build compile build/tsan --target kvd kvctl bank lists diary \
    flotilla_transactions_example alter_replica disk_faults
  sanitizer_options
  stage 'process tests' run_sanitized_clusters tsan -R "^($threaded_clusters)\$" -j 1
  finish_stages
}

# Whether a program with this sanitizer starts here: some kernels and containers do not let it.
sanitizer_runs() {
  local place result=0
  place=$(mktemp -d)
  echo 'int main() {}' >"$place/probe.cc"
  "${CXX:-clang++-22}" -fsanitize="$1" "$place/probe.cc" -o "$place/probe" && "$place/probe" ||
    result=1
  rm -r "$place"
  return "$result"
}

# build_asan_share SIMULATE: if SIMULATE is 1, it also builds the simulator and runs short seeds.
# Compiling the share takes much longer than running it, so its preset generates as little code as it
# can: no optimization, no unwinding, and a trap instead of a message for undefined behavior.
build_asan_share() {
  configure_preset asan-share
  compile build/asan-share --target "${asan_share[@]}"
  (($1)) || return 0
  # With more jobs than the other background stages, it gets more of the idle time. Otherwise its
  # long seeds would run last, and leave cores unused.
  compile build/asan-share -j $(($(nproc) + 4)) --target flotilla_sim
  sanitizer_options
  short_seeds build/asan-share | tee build/asan-share/seeds.log
}

# short_seeds BUILD_DIRECTORY
short_seeds() { python3 scripts/sim.py "$1/bin/flotilla_sim" --seeds 1..4 --virtual-seconds 5; }

# Clang compiles the packaged kvd, and GCC the one that most tests run. A difference between their
# traces shows a compiler's bug, or code that depends on the order of evaluation.
compare_compilers() {
  short_seeds build | grep '^seed ' | sort >build/seeds.log
  grep '^seed ' build/asan-share/seeds.log | sort | diff build/seeds.log -
}

run_asan_share() {
  sanitizer_options
  run_ctest_in build/asan-share -R "^($(IFS='|' && echo "${asan_share[*]}"))\$"
}

# fuzz [NAME] [--seconds N]
fuzz() {
  local name='' seconds=60
  while (($#)); do
    case $1 in
      --seconds) seconds=$2 && shift ;;
      *) name=$1 ;;
    esac
    shift
  done
  local names=("$name")
  [[ -n $name ]] || mapfile -t names < <(ls tests/fuzz/corpus)
  configure_preset asan
  compile build/asan --target "${names[@]/#/fuzz_}"
  export -f fuzz_one
  mkdir -p build/asan/fuzz
  # shellcheck disable=SC2016  # The inner shell expands them.
  printf '%s\n' "${names[@]}" | xargs -n 1 -P "$(nproc)" bash -c 'fuzz_one "$1" "$0"' "$seconds"
}

# fuzz_one NAME SECONDS
fuzz_one() {
  local log=build/asan/fuzz/$1.log
  if ! tests/fuzz/run.sh "build/asan/tests/fuzz_$1" "$2" >"$log" 2>&1; then
    printf '%s\n' "$(tail -n 60 "$log")" "$1: FAILED; see $log"
    return 1
  fi
  echo "$1: $(grep -a DONE "$log" | tail -n 1)"
}

corrupt() {
  configure_preset release
  compile build --target flotilla_corruption
  exec build/bin/flotilla_corruption "$@"
}
