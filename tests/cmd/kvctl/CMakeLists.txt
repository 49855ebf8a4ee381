flotilla_sources(command_tests FOLDERS commands)
flotilla_test(kvctl_commands_test PRECOMPILED node_tests
  SOURCES ${command_tests} ${PROJECT_SOURCE_DIR}/tests/client/memory_server.cc
  DEPS flotilla_kvctl_lib)
flotilla_sources(sources FOLDERS * EXCEPT ${command_tests})
flotilla_test(kvctl_parts_test PRECOMPILED node_tests SOURCES ${sources} DEPS flotilla_kvctl_lib)

add_test(NAME kvctl_full_disk_test
         COMMAND sh -c "\"$0\" version > /dev/full; test $? -eq 1" $<TARGET_FILE:kvctl>)
set_tests_properties(kvctl_full_disk_test PROPERTIES LABELS unit TIMEOUT 10)
