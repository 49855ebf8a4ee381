flotilla_test(base_test
  SOURCES
    check_test.cc
    coding_test.cc
    crc32c_test.cc
    logger_test.cc
    long_work_pace_test.cc
    random_test.cc
    session_token_test.cc
    stable_hash_test.cc
    status_test.cc
    timer_slack_test.cc
    turn_test.cc
    units_test.cc
  DEPS flotilla_base
  LABELS unit)

flotilla_test(executor_test SOURCES executor_test.cc DEPS flotilla_base LABELS unit)

flotilla_test(grpc_threads_test SOURCES grpc_threads_test.cc DEPS flotilla_grpc_threads LABELS unit)

flotilla_test(task_test
  SOURCES task_test.cc DEPS flotilla_base flotilla_sim_executor LABELS unit)
