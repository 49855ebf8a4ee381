flotilla_sources(sources EXCEPT executor_test.cc grpc_threads_test.cc task_test.cc tls_exit_test.cc)
flotilla_test(base_test
  SOURCES ${sources}
  DEPS flotilla_base
  LABELS unit)

flotilla_test(executor_test SOURCES executor_test.cc DEPS flotilla_base LABELS unit)

flotilla_test(grpc_threads_test SOURCES grpc_threads_test.cc DEPS flotilla_grpc_threads LABELS unit)

flotilla_test(tls_exit_test SOURCES tls_exit_test.cc DEPS flotilla_tls OpenSSL::Crypto LABELS unit)

flotilla_test(task_test
  SOURCES task_test.cc DEPS flotilla_base flotilla_sim_executor LABELS unit)
