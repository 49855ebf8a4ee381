flotilla_library(flotilla_kv_testing
  SOURCES
    machine.cc
  DEPS flotilla_kv flotilla_sim_fs GTest::gtest)

flotilla_test(kv_test
  SOURCES
    aggregate_test.cc
    change_table_test.cc
    codec_test.cc
    concurrent_reads_test.cc
    epoch_test.cc
    hash_test.cc
    history_test.cc
    memtable_tree_test.cc
    range_cache_test.cc
    range_test.cc
    replay_test.cc
    row_cache_test.cc
    scan_test.cc
    store_test.cc
    store_threads_test.cc
    txn_command_test.cc
    txn_expiry_test.cc
    txn_resolve_test.cc
    txn_session_test.cc
    txn_test.cc
    unflushed_commits_test.cc
    vacuum_plan_test.cc
    vacuum_test.cc
  DEPS flotilla_kv flotilla_sim_fs flotilla_kv_testing
  LABELS unit)

flotilla_test(fall_back_test SOURCES fall_back_test.cc DEPS flotilla_kv_testing LABELS unit)

flotilla_test(kv_split_test
  SOURCES
    absorb_crash_test.cc
    absorb_test.cc
    split_crash_test.cc
    split_test.cc
  DEPS flotilla_kv_testing
  LABELS unit)

flotilla_test(kv_space_test
  SOURCES
    engine_test.cc
    page_limit_test.cc
    space_test.cc
  DEPS flotilla_kv_testing
  LABELS unit)
