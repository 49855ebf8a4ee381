# The simulated disk: a rocksdb::FileSystem in memory.
flotilla_library(flotilla_sim_fs
  SOURCES sim_disk.cc sim_file_system.cc
  DEPS flotilla_base flotilla_rocksdb)

flotilla_test(sim_file_system_test
  SOURCES sim_file_system_test.cc
  DEPS flotilla_sim_fs)

# Virtual time, and the executor and clocks over it.
flotilla_library(flotilla_sim_executor
  SOURCES event_loop.cc fiber.cc sim_process.cc
  DEPS flotilla_base)

flotilla_test(sim_executor_test
  SOURCES executor_contract_test.cc
  DEPS flotilla_sim_executor
  LABELS unit)

# Whether transactions were isolated, by what they saw.
flotilla_library(flotilla_sim_list_check
  SOURCES cycles.cc list_check.cc list_dependencies.cc
  DEPS flotilla_base)

flotilla_test(list_check_test SOURCES list_check_test.cc DEPS flotilla_sim_list_check LABELS unit)

# Whole nodes on a simulated network.
flotilla_library(flotilla_sim_cluster
  SOURCES sim_bucket.cc sim_cluster.cc sim_network.cc
  DEPS flotilla_sim_executor flotilla_sim_fs flotilla_node flotilla_client flotilla_raft_transport_codec)

# Whole nodes and clients in one simulated world.
flotilla_library(flotilla_sim_lib
  SOURCES
    administrator.cc
    backup_totals.cc
    backup_watch.cc
    checked_lease.cc
    climate.cc
    disaster.cc
    disk_faults.cc
    drills.cc
    etcd_history.cc
    etcd_load.cc
    feed_client.cc
    feed_load.cc
    feed_mirror.cc
    history.cc
    hunt.cc
    kept_writes.cc
    lease_load.cc
    ledger.cc
    list_load.cc
    lock_load.cc
    long_reader.cc
    loss_watch.cc
    marker_watch.cc
    nemesis.cc
    node_caller.cc
    node_copy.cc
    operator.cc
    ownership_watch.cc
    raft_watch.cc
    rare_events.cc
    read_watch.cc
    register_check.cc
    replicas_check.cc
    roamer.cc
    shards_check.cc
    sim_connector.cc
    simulation.cc
    snapshot_watch.cc
    timestamp_watch.cc
    txn_history.cc
    txn_load.cc
    verify_watch.cc
    workload.cc
  DEPS
    flotilla_sim_cluster flotilla_sim_list_check flotilla_kvd_api flotilla_etcd_api)

flotilla_binary(flotilla_sim SOURCES main.cc
  DEPS flotilla_sim_lib flotilla_allocator CLI11::CLI11)
set_target_properties(flotilla_sim PROPERTIES FLOTILLA_ARCHIVES ON)

flotilla_test(feed_mirror_test SOURCES feed_mirror_test.cc DEPS flotilla_sim_lib LABELS unit)
flotilla_test(history_test SOURCES history_test.cc DEPS flotilla_sim_lib LABELS unit)
flotilla_test(ownership_watch_test SOURCES ownership_watch_test.cc DEPS flotilla_sim_lib LABELS unit)
flotilla_test(scenario_test SOURCES scenario_test.cc DEPS flotilla_sim_lib LABELS unit)
flotilla_test(capacity_test SOURCES capacity_test.cc DEPS flotilla_sim_lib LABELS unit)

# CI's share of the 200 seeds that `./dev sim` runs, in pieces that run side by side. CI runs
# all tests with the label `sim` at idle priority, from this folder, so their timeouts are long.
foreach(piece 1..6 7..12 13..18 19..24)
  add_test(NAME sim_seeds_${piece} COMMAND flotilla_sim --seeds ${piece} --virtual-seconds 60
           WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
  set_tests_properties(sim_seeds_${piece} PROPERTIES LABELS sim TIMEOUT 1800)
endforeach()
add_test(NAME sim_disasters COMMAND flotilla_sim --disaster --seeds 1..10
         WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
set_tests_properties(sim_disasters PROPERTIES LABELS sim TIMEOUT 1800)
# Seeds that once found something.
function(flotilla_kept_seeds world)
  foreach(seed IN LISTS ARGN)
    add_test(NAME sim_kept_seed_${seed} COMMAND flotilla_sim --seed ${seed} ${world} --virtual-seconds 60
             WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
    set_tests_properties(sim_kept_seed_${seed} PROPERTIES LABELS sim TIMEOUT 1800)
  endforeach()
endfunction()
flotilla_kept_seeds(--one-shard 142 436 1047 1524 1548 3524 3852)
flotilla_kept_seeds(--sharded 99 135 393 541 2647)
flotilla_kept_seeds(--disaster 13 15 57 68 211 316)
add_test(NAME sim_repeats COMMAND flotilla_sim --seeds 1001..1006 --virtual-seconds 30 --twice
         WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
set_tests_properties(sim_repeats PROPERTIES LABELS sim TIMEOUT 1800)
