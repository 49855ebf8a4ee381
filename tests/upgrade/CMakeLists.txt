# Each folder v<N> holds what a release with cluster version N wrote, and gets a test of its own.
file(GLOB fixtures CONFIGURE_DEPENDS v*/expected.json)
foreach(expected IN LISTS fixtures)
  cmake_path(GET expected PARENT_PATH fixture)
  cmake_path(GET fixture FILENAME version)
  add_test(NAME upgrade_fixture_${version}
           COMMAND ${FLOTILLA_DEBIAN_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/fixture_test.py
                   ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} ${fixture})
  set_tests_properties(upgrade_fixture_${version} PROPERTIES
    LABELS cluster TIMEOUT 300 RUN_SERIAL ON
    ENVIRONMENT PYTHONPATH=${PROJECT_SOURCE_DIR}/tests/cluster)
endforeach()
