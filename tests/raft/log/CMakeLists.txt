flotilla_test(raft_log_format_test
  SOURCES format_test.cc
  DEPS flotilla_raft_log)

flotilla_test(raft_log_direct_file_test
  SOURCES direct_file_test.cc
  DEPS flotilla_raft_log)

flotilla_test(raft_log_test
  SOURCES log_test.cc segment_guard_test.cc
  DEPS flotilla_raft_log flotilla_sim_fs)

flotilla_test(raft_log_model_test
  SOURCES log_model.cc log_model_test.cc
  DEPS flotilla_raft_log flotilla_sim_fs)

flotilla_test(raft_log_recovery_test
  SOURCES recovery_test.cc
  DEPS flotilla_raft_log flotilla_sim_fs)

flotilla_test(raft_log_crash_test
  SOURCES crash_test.cc log_model.cc
  DEPS flotilla_raft_log flotilla_sim_fs)

flotilla_test(raft_log_threads_test
  SOURCES threads_test.cc
  DEPS flotilla_raft_log flotilla_sim_fs)

# Not a test: prints latencies on the real disk.
flotilla_binary(raft_log_bench
  SOURCES log_bench.cc
  DEPS flotilla_raft_log)
