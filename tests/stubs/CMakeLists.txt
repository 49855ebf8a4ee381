# docs/api.md against the protos.
add_test(NAME api_reference_test
         COMMAND ${FLOTILLA_DEBIAN_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/api_reference_test.py)
set_tests_properties(api_reference_test PROPERTIES
  LABELS unit TIMEOUT 60 ENVIRONMENT PYTHONPATH=${PROJECT_SOURCE_DIR}/scripts)

# The Node.js commands of docs/stubs.md against a real node. Needs node, npm and the npm registry.
add_test(NAME node_example_test
         COMMAND ${FLOTILLA_DEBIAN_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/node_example_test.py
                 ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
set_tests_properties(node_example_test PROPERTIES
  LABELS cluster TIMEOUT 300 RUN_SERIAL ON
  ENVIRONMENT PYTHONPATH=${PROJECT_SOURCE_DIR}/tests/cluster)
