# The Python client (client/python). Debian's own Python has gRPC and protobuf.
flotilla_script_test(python_policy_test policy_test.py)
flotilla_script_test(python_package_test package_test.py)
flotilla_script_test(python_api_test api_test.py PROCESSES)
flotilla_script_test(python_watch_test watch_test.py PROCESSES)
flotilla_script_test(python_routing_test routing_test.py PROCESSES)
flotilla_script_test(python_failure_test failure_test.py PROCESSES ALONE)
flotilla_script_test(python_lease_test lease_test.py PROCESSES ALONE)
