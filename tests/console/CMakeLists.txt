# The web console in Debian's headless Chromium, against real clusters.
if(NOT FLOTILLA_CONSOLE)
  return()
endif()

foreach(name pages keys access)
  add_test(NAME console_${name}_test
           COMMAND ${FLOTILLA_DEBIAN_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/${name}_test.py
                   ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
  set_tests_properties(console_${name}_test PROPERTIES
    LABELS "cluster;debian" TIMEOUT 300 RUN_SERIAL ON
    ENVIRONMENT PYTHONPATH=${PROJECT_SOURCE_DIR}/tests/cluster)
endforeach()
