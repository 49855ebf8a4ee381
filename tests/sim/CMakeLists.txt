# The simulated disk: a rocksdb::FileSystem in memory.
flotilla_library(flotilla_sim_fs
  SOURCES world/sim_disk.cc world/sim_file_system.cc
  DEPS flotilla_base flotilla_rocksdb)

flotilla_test(sim_file_system_test
  SOURCES world/sim_file_system_test.cc
  DEPS flotilla_sim_fs)

# Virtual time, and the executor and clocks over it.
flotilla_library(flotilla_sim_executor
  SOURCES world/event_loop.cc world/fiber.cc world/sim_process.cc
  DEPS flotilla_base)

flotilla_test(sim_executor_test
  SOURCES world/executor_contract_test.cc
  DEPS flotilla_sim_executor
  LABELS unit)

# Whether transactions were isolated, by what they saw.
flotilla_library(flotilla_sim_list_check
  SOURCES checks/cycles.cc checks/list_check.cc checks/list_dependencies.cc
  DEPS flotilla_base)

flotilla_test(list_check_test SOURCES checks/list_check_test.cc DEPS flotilla_sim_list_check LABELS unit)

# Whole nodes on a simulated network.
flotilla_library(flotilla_sim_cluster PRECOMPILED node
  SOURCES world/sim_bucket.cc world/sim_cluster.cc world/sim_network.cc
  DEPS
    flotilla_sim_executor flotilla_sim_fs flotilla_node flotilla_client flotilla_raft_transport_codec
    flotilla_allocator)

# Whole nodes and clients in one simulated world.
flotilla_library(flotilla_sim_lib PRECOMPILED node
  SOURCES
    faults/administrator.cc
    checks/backup_totals.cc
    checks/backup_watch.cc
    loads/checked_lease.cc
    faults/climate.cc
    loads/busy_clients.cc
    disaster.cc
    faults/disk_faults.cc
    faults/drills.cc
    checks/etcd_history.cc
    loads/etcd_load.cc
    loads/tenant_load.cc
    loads/feed_client.cc
    loads/feed_load.cc
    checks/feed_mirror.cc
    checks/history.cc
    hunt.cc
    checks/kept_writes.cc
    loads/lease_load.cc
    loads/ledger.cc
    loads/list_load.cc
    loads/lock_load.cc
    loads/long_reader.cc
    checks/loss_watch.cc
    checks/marker_watch.cc
    faults/nemesis.cc
    loads/node_caller.cc
    faults/node_copy.cc
    faults/operator.cc
    checks/ownership_watch.cc
    progress.cc
    checks/progress_watch.cc
    checks/raft_watch.cc
    rare_events.cc
    checks/read_watch.cc
    checks/register_check.cc
    checks/replicas_check.cc
    loads/recipe_load.cc
    loads/roamer.cc
    loads/roster_load.cc
    world/sim_client_world.cc
    world/sim_threads.cc
    checks/shards_check.cc
    world/sim_connector.cc
    simulation.cc
    checks/snapshot_watch.cc
    checks/timestamp_watch.cc
    checks/txn_history.cc
    loads/txn_load.cc
    checks/verify_watch.cc
    loads/workload.cc
  BATCHES checks "loads world"
  DEPS
    flotilla_sim_cluster flotilla_sim_list_check flotilla_kvd_api flotilla_etcd_api)

flotilla_binary(flotilla_sim SOURCES main.cc
  DEPS flotilla_sim_lib CLI11::CLI11)
set_target_properties(flotilla_sim PROPERTIES FLOTILLA_ARCHIVES ON)

flotilla_test(watchdog_test SOURCES watchdog_test.cc DEPS flotilla_base LABELS unit)
flotilla_test(feed_mirror_test SOURCES checks/feed_mirror_test.cc DEPS flotilla_sim_lib LABELS unit)
flotilla_test(history_test SOURCES checks/history_test.cc DEPS flotilla_sim_lib LABELS unit)
flotilla_test(ownership_watch_test SOURCES checks/ownership_watch_test.cc DEPS flotilla_sim_lib LABELS unit)
flotilla_test(raft_watch_test SOURCES checks/raft_watch_test.cc DEPS flotilla_sim_lib LABELS unit)
flotilla_test(scenario_test PRECOMPILED node_tests SOURCES scenario_test.cc DEPS flotilla_sim_lib LABELS unit)
flotilla_test(capacity_test PRECOMPILED node_tests SOURCES capacity_test.cc DEPS flotilla_sim_lib LABELS unit)

# A share of the 200 seeds that `./dev sim` runs, in pieces that run side by side. CI runs
# the tests with the label `sim` at idle priority, from this folder. The first ones get hardly any CPU
# time until the other stages have ended, so the timeout must exceed a whole run on a slow machine.
set(sim_timeout 5400)
foreach(piece 1..6 7..12 13..18 19..24)
  add_test(NAME sim_seeds_${piece} COMMAND flotilla_sim --seeds ${piece} --virtual-seconds 60
           WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
  set_tests_properties(sim_seeds_${piece} PROPERTIES LABELS sim TIMEOUT ${sim_timeout})
endforeach()
set_property(TEST sim_seeds_13..18 sim_seeds_19..24 APPEND PROPERTY LABELS long)
add_test(NAME sim_disasters COMMAND flotilla_sim --disaster --seeds 1..10
         WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
set_tests_properties(sim_disasters PROPERTIES LABELS sim TIMEOUT ${sim_timeout})
add_test(NAME sim_progress COMMAND flotilla_sim --progress --seeds 9..26
         WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
set_tests_properties(sim_progress PROPERTIES LABELS sim TIMEOUT ${sim_timeout})
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS regression_seeds.txt)
file(STRINGS regression_seeds.txt rows REGEX "^[a-z]")
foreach(row IN LISTS rows)
  separate_arguments(row)
  list(POP_FRONT row bug)
  add_test(NAME sim_kept_${bug} COMMAND flotilla_sim --seed ${row}
           WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
  set_tests_properties(sim_kept_${bug} PROPERTIES LABELS sim TIMEOUT ${sim_timeout})
endforeach()
add_test(NAME sim_repeats COMMAND flotilla_sim --seeds 1001..1006 --virtual-seconds 30 --twice
         WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
set_tests_properties(sim_repeats PROPERTIES LABELS sim TIMEOUT ${sim_timeout})
