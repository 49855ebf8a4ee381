# Debian's own Python has the packaged gRPC and protobuf; another python3 may come first in PATH.
find_program(FLOTILLA_DEBIAN_PYTHON python3 PATHS /usr/bin NO_DEFAULT_PATH REQUIRED)

# Test programs are compiled without optimization, except for these long searches.
set(FLOTILLA_OPTIMIZED_TESTS
  balancer_test gossip_spreading_test gossip_storm_test merge_faults_test raft_core_explore_test
  raft_core_random_test raft_log_crash_test raft_log_model_test)

# flotilla_script_test(NAME SCRIPT [PROCESSES] [ALONE] [DEBIAN] [NO_UNITTEST] [TIMEOUT N] [ARGS ...])
#
#   PROCESSES    It starts nodes, and gets the directory of the programs as its first argument.
#   ALONE        It asserts on elapsed time, so no other test runs beside it.
#   DEBIAN       It needs Debian's packaging tools, linters, browser or etcd.
#   NO_UNITTEST  Other scripts get -v, so that their output names the skipped cases.
function(flotilla_script_test name script)
  cmake_parse_arguments(PARSE_ARGV 2 arg "PROCESSES;ALONE;DEBIAN;NO_UNITTEST" "TIMEOUT" "ARGS")
  cmake_path(ABSOLUTE_PATH script NORMALIZE)
  set(labels unit)
  if(arg_PROCESSES)
    set(labels cluster)
    list(PREPEND arg_ARGS ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
  endif()
  if(arg_DEBIAN)
    list(APPEND labels debian)
  endif()
  if(NOT arg_NO_UNITTEST)
    list(APPEND arg_ARGS -v)
  endif()
  if(NOT arg_TIMEOUT)
    set(arg_TIMEOUT 400)
  endif()
  add_test(NAME ${name} COMMAND ${FLOTILLA_DEBIAN_PYTHON} ${script} ${arg_ARGS})
  set_tests_properties(${name} PROPERTIES
    LABELS "${labels}" TIMEOUT ${arg_TIMEOUT} RUN_SERIAL ${arg_ALONE}
    ENVIRONMENT PYTHONPATH=${PROJECT_SOURCE_DIR}/tests/cluster:${PROJECT_SOURCE_DIR}/scripts)
endfunction()

# Each folder below adds its own tests.
foreach(folder base raft kv archive shard node server client cmd sim scale cluster bench fuzz
               corruption scripts upgrade install python stubs console beside soak)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${folder}/CMakeLists.txt)
    add_subdirectory(${folder})
  endif()
endforeach()

flotilla_script_test(check_self_test ../scripts/check.py NO_UNITTEST ARGS --self-test)
