# The folders mirror those of node/. Their tests need no whole node.
flotilla_sources(sources FOLDERS backup control feed health lease recovery upgrade verify wire_v1)
flotilla_test(node_parts_test PRECOMPILED node_tests
  SOURCES ${sources}
  DEPS flotilla_node flotilla_kv_testing flotilla_sim_executor flotilla_sim_fs
  LABELS unit)

add_subdirectory(auth)
add_subdirectory(system)

# Whole simulated nodes under the faults of operators and hosts.
file(GLOB fault_tests CONFIGURE_DEPENDS faults/*_test.cc)
flotilla_test(node_faults_test PRECOMPILED node_tests SOURCES ${fault_tests} DEPS flotilla_sim_lib TIMEOUT 600)
