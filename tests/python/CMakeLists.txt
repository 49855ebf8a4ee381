# The Python client (client/python). Debian's own Python has gRPC and protobuf.
foreach(name policy package)
  add_test(NAME python_${name}_test
           COMMAND ${FLOTILLA_DEBIAN_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/${name}_test.py)
  set_tests_properties(python_${name}_test PROPERTIES TIMEOUT 120)
endforeach()

# These start real nodes.
foreach(name api failure watch lease)
  add_test(NAME python_${name}_test
           COMMAND ${FLOTILLA_DEBIAN_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/${name}_test.py
                   ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
  set_tests_properties(python_${name}_test PROPERTIES LABELS cluster TIMEOUT 300 RUN_SERIAL ON)
endforeach()
