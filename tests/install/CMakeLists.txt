# Flotilla as others get it: installed, packaged, and as a library in another project.
if(FLOTILLA_SANITIZE)
  return()  # Other projects cannot link instrumented libraries.
endif()
add_test(NAME install_test
         COMMAND ${FLOTILLA_DEBIAN_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/install_test.py
                 ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
set_tests_properties(install_test PROPERTIES
  LABELS "unit;debian" TIMEOUT 900 COST 200
  ENVIRONMENT PYTHONPATH=${PROJECT_SOURCE_DIR}/tests/cluster)
