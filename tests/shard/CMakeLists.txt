flotilla_test(shard_test
  SOURCES
    answers_test.cc
    async_parts_test.cc
    closed_test.cc
    codec_test.cc
    data_directory_test.cc
    formation_test.cc
    gathering_test.cc
    greeter_test.cc
    identity_test.cc
    lost_writes_test.cc
    member_steps_test.cc
    pending_batch_test.cc
    replica_locks_test.cc
    local_timestamps_test.cc
    router_test.cc
    scatter_test.cc
    txn_parts_test.cc
    vacuum_trigger_test.cc
  DEPS flotilla_shard flotilla_kv_testing flotilla_sim_executor flotilla_sim_fs
  LABELS unit)

# Whole nodes, in the simulator's world.
flotilla_test(node_test
  SOURCES
    node_test.cc
    oracle_node_test.cc
    replica_reads_test.cc
    sleep_test.cc
  DEPS flotilla_sim_lib
  LABELS unit)

flotilla_test(shards_test
  SOURCES
    addresses_test.cc
    jobs_test.cc
    members_test.cc
    merge_test.cc
    replication_test.cc
    shards_test.cc
    voters_test.cc
  DEPS flotilla_sim_lib
  LABELS unit)

flotilla_test(async_test SOURCES async_test.cc DEPS flotilla_sim_lib LABELS unit)

flotilla_test(txn_coordination_test
  SOURCES
    isolation_test.cc
    early_reads_test.cc
    snapshot_rules_test.cc
    locks_test.cc
    paced_scan_test.cc
    spanning_write_test.cc
    transactions_test.cc
    unsettled_test.cc
    vacuum_test.cc
  DEPS flotilla_sim_lib
  LABELS unit)
target_compile_definitions(
  txn_coordination_test
  PRIVATE FLOTILLA_ISOLATION_TABLE="${PROJECT_SOURCE_DIR}/docs/transactions.md")

# Merges with faults at every moment: many worlds, one after the other.
flotilla_test(merge_faults_test
  SOURCES merge_faults_test.cc
  DEPS flotilla_sim_lib
  LABELS unit)

add_subdirectory(placement)
add_subdirectory(directory)
add_subdirectory(gossip)
add_subdirectory(locking)
add_subdirectory(oracle)

# Whole simulated nodes under the faults of operators and hosts: one program for each file.
file(GLOB fault_tests CONFIGURE_DEPENDS faults/*_test.cc)
foreach(source IN LISTS fault_tests)
  get_filename_component(name ${source} NAME_WE)
  flotilla_test(${name} SOURCES ${source} DEPS flotilla_sim_lib)
endforeach()
