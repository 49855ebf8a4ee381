file(GLOB internal_tests CONFIGURE_DEPENDS internal/*.cc)
flotilla_test(client_parts_test PRECOMPILED node_tests
  SOURCES errors_test.cc fake_world.cc ${internal_tests}
  DEPS flotilla_client flotilla_base flotilla_proto)
flotilla_test(client_test PRECOMPILED node_tests
  SOURCES client_test.cc client_failure_test.cc no_quorum_test.cc client_routing_test.cc scanner_test.cc transact_test.cc
          transaction_test.cc fake_world.cc
  DEPS flotilla_client flotilla_base flotilla_proto)
flotilla_test(client_grpc_test PRECOMPILED node_tests SOURCES grpc_test.cc memory_server.cc DEPS flotilla_client flotilla_base flotilla_proto)

# The example, against a server in the test's process.
flotilla_test(client_example_test PRECOMPILED node_tests
  SOURCES example_test.cc memory_server.cc
  DEPS flotilla_client flotilla_base flotilla_proto
  ARGS $<TARGET_FILE:flotilla_example>)
add_dependencies(client_example_test flotilla_example)
flotilla_test(client_stress_test PRECOMPILED node_tests SOURCES stress_test.cc fake_world.cc DEPS flotilla_client flotilla_base flotilla_proto)
