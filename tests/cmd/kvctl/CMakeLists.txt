flotilla_test(kvctl_parts_test
  SOURCES health_test.cc lost_keys_test.cc mistakes_test.cc script_syntax_test.cc table_test.cc
          text_test.cc txn_script_test.cc
  DEPS flotilla_kvctl_lib)
flotilla_test(kvctl_commands_test
  SOURCES admin_commands_test.cc commands_test.cc directory_commands_test.cc directory_server.cc
          input_test.cc kvctl_run.cc
          ${PROJECT_SOURCE_DIR}/tests/client/memory_server.cc
  DEPS flotilla_kvctl_lib)

add_test(NAME kvctl_full_disk_test
         COMMAND sh -c "\"$0\" version > /dev/full; test $? -eq 1" $<TARGET_FILE:kvctl>)
set_tests_properties(kvctl_full_disk_test PROPERTIES LABELS unit TIMEOUT 10)
