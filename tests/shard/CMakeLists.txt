# The folders mirror those of shard/. Their tests need no whole node.
flotilla_sources(sources
  FOLDERS admin api bootstrap control datadir lost_writes node peers recovery replica request
          routing txn vacuum wire)
flotilla_test(shard_test
  SOURCES ${sources}
  DEPS flotilla_shard flotilla_kv_testing flotilla_sim_executor flotilla_sim_fs
  LABELS unit)

add_subdirectory(placement)
add_subdirectory(auth)
add_subdirectory(directory)
add_subdirectory(gossip)
add_subdirectory(locking)
add_subdirectory(oracle)
add_subdirectory(system)

# Whole simulated nodes under the faults of operators and hosts: one program for each file.
file(GLOB fault_tests CONFIGURE_DEPENDS faults/*_test.cc)
foreach(source IN LISTS fault_tests)
  get_filename_component(name ${source} NAME_WE)
  flotilla_test(${name} SOURCES ${source} DEPS flotilla_sim_lib)
endforeach()
