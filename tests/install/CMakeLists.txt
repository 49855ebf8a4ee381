# Flotilla as others get it: installed, packaged, and as a library in another project.
if(FLOTILLA_SANITIZE)
  return()  # Other projects cannot link instrumented libraries.
endif()
flotilla_script_test(install_test install_test.py DEBIAN TIMEOUT 900
  ARGS ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
set_tests_properties(install_test PROPERTIES COST 200)
