# The folders mirror those of node/. Their tests need no whole node.
flotilla_sources(sources FOLDERS control health recovery wire_v1)
flotilla_test(node_parts_test
  SOURCES ${sources}
  DEPS flotilla_node flotilla_kv_testing flotilla_sim_executor flotilla_sim_fs
  LABELS unit)

add_subdirectory(auth)
add_subdirectory(system)

# Whole simulated nodes under the faults of operators and hosts: one program for each file.
file(GLOB fault_tests CONFIGURE_DEPENDS faults/*_test.cc)
foreach(source IN LISTS fault_tests)
  get_filename_component(name ${source} NAME_WE)
  flotilla_test(${name} SOURCES ${source} DEPS flotilla_sim_lib)
endforeach()
