flotilla_sources(sources)
flotilla_test(storage_test SOURCES ${sources} DEPS flotilla_storage
  ARGS --gtest_filter=-S3FaultsTest.*)

# These mostly wait for timeouts, so they run beside the others.
add_test(NAME storage_faults_test COMMAND storage_test --gtest_filter=S3FaultsTest.*)
set_tests_properties(storage_faults_test PROPERTIES LABELS unit TIMEOUT 120)
