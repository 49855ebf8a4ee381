# Whole nodes, in the simulator's world.
flotilla_test(node_test PRECOMPILED node_tests
  SOURCES
    costs_test.cc
    node_test.cc
    oracle_node_test.cc
    replica_reads_test.cc
    sleep_test.cc
  DEPS flotilla_sim_lib
  LABELS unit)

flotilla_test(shards_test PRECOMPILED node_tests
  SOURCES
    addresses_test.cc
    jobs_test.cc
    members_test.cc
    merge_test.cc
    removal_test.cc
    replication_test.cc
    shards_test.cc
    voters_test.cc
  DEPS flotilla_sim_lib
  LABELS unit)

flotilla_test(async_test PRECOMPILED node_tests SOURCES async_test.cc DEPS flotilla_sim_lib LABELS unit)

flotilla_test(txn_coordination_test PRECOMPILED node_tests
  SOURCES
    blocked_commits_test.cc
    combining_test.cc
    contention_test.cc
    delegation_test.cc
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

# Merges with faults at every moment: many worlds, one after the other.
flotilla_test(merge_faults_test
  SOURCES merge_faults_test.cc
  DEPS flotilla_sim_lib
  LABELS unit)
