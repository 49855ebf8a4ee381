# Real processes on loopback: kvd and kvctl as people run them.
add_test(NAME cluster_test
         COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/cluster_test.py
                 ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
set_tests_properties(cluster_test PROPERTIES LABELS cluster TIMEOUT 300 RUN_SERIAL ON)

# Nodes that come, go, are replaced and restart under load.
add_test(NAME nodes_test
         COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/nodes_test.py
                 ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
set_tests_properties(nodes_test PROPERTIES LABELS cluster TIMEOUT 300 RUN_SERIAL ON)

# Disks that hang or are full, files that decay, descriptors that run out.
add_library(disk_faults SHARED disk_faults.cc)
target_link_libraries(disk_faults PRIVATE flotilla_flags ${CMAKE_DL_LIBS})
set_target_properties(disk_faults PROPERTIES LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/tests)
add_test(NAME faults_test
         COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/faults_test.py
                 ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
set_tests_properties(faults_test PROPERTIES LABELS cluster TIMEOUT 300 RUN_SERIAL ON)

# Transactions, through the C++ client and kvctl.
flotilla_library(flotilla_client_load SOURCES client_load.cc DEPS flotilla_client flotilla_base)
flotilla_binary(bank SOURCES bank.cc DEPS flotilla_client_load)
flotilla_binary(lists SOURCES lists.cc DEPS flotilla_client_load flotilla_sim_list_check)
flotilla_binary(diary SOURCES diary.cc DEPS flotilla_client_load)
set_target_properties(bank diary lists PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/tests)
add_test(NAME transactions_test
         COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/transactions_test.py
                 ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
set_tests_properties(transactions_test PROPERTIES LABELS cluster TIMEOUT 300 RUN_SERIAL ON)

# Policies of replication, read replicas, and what is lost with a leader.
add_test(NAME replication_cluster_test
         COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/replication_test.py
                 ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
set_tests_properties(replication_cluster_test PROPERTIES LABELS cluster TIMEOUT 300 RUN_SERIAL ON)

# Old versions: collected, kept for readers, shown.
add_test(NAME vacuum_cluster_test
         COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/vacuum_cluster_test.py
                 ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
set_tests_properties(vacuum_cluster_test PROPERTIES LABELS cluster TIMEOUT 300 RUN_SERIAL ON)

# A share of `./dev failover`.
add_test(NAME failover
         COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/failover.py
                 ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} --kills 5)
set_tests_properties(failover PROPERTIES LABELS cluster TIMEOUT 120 RUN_SERIAL ON)

# A share of `./dev restart-check`.
add_test(NAME restart_check
         COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/restart_check.py
                 ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} --mib 512)
set_tests_properties(restart_check PROPERTIES LABELS cluster TIMEOUT 300 RUN_SERIAL ON)

# A client that is not ours; Debian's own Python has its gRPC.
add_test(NAME python_client_test
         COMMAND ${FLOTILLA_DEBIAN_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/python_client_test.py
                 ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
set_tests_properties(python_client_test PROPERTIES LABELS cluster TIMEOUT 300 RUN_SERIAL ON)

# Faults of operators and hosts: one test for each file, named cluster_<file>.
file(GLOB operations_tests CONFIGURE_DEPENDS ops_*_test.py)
foreach(source IN LISTS operations_tests)
  get_filename_component(name ${source} NAME_WE)
  add_test(NAME cluster_${name}
           COMMAND ${FLOTILLA_DEBIAN_PYTHON} ${source} ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
  set_tests_properties(cluster_${name} PROPERTIES LABELS cluster TIMEOUT 300 RUN_SERIAL ON)
endforeach()
