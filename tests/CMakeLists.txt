find_package(Python3 REQUIRED COMPONENTS Interpreter)
# Debian's own Python has the packaged gRPC and protobuf; another python3 may come first in PATH.
find_program(FLOTILLA_DEBIAN_PYTHON python3 PATHS /usr/bin NO_DEFAULT_PATH REQUIRED)

# Test programs are compiled without optimization, except for these long searches.
set(FLOTILLA_OPTIMIZED_TESTS
  balancer_test gossip_spreading_test gossip_storm_test merge_faults_test raft_core_explore_test
  raft_core_random_test raft_log_crash_test raft_log_model_test)

# Each folder below adds its own tests.
foreach(folder base raft kv archive shard node server client cmd sim scale cluster bench fuzz
               corruption scripts upgrade install python stubs console)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${folder}/CMakeLists.txt)
    add_subdirectory(${folder})
  endif()
endforeach()

add_test(NAME check_self_test COMMAND Python3::Interpreter ${PROJECT_SOURCE_DIR}/scripts/check.py --self-test)
