# docs/api.md against the protos.
flotilla_script_test(api_reference_test api_reference_test.py)

# The Node.js commands of docs/stubs.md against a real node. Needs node, npm and the npm registry.
flotilla_script_test(node_example_test node_example_test.py PROCESSES)
