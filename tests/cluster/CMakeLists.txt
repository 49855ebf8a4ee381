# Real processes on loopback: kvd and kvctl as people run them.

# cluster_script_test(NAME PYTHON SCRIPT [ARGUMENT...]): runs SCRIPT on the built programs.
function(cluster_script_test name python script)
  add_test(NAME ${name}
           COMMAND ${python} ${CMAKE_CURRENT_SOURCE_DIR}/${script}
                   ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} ${ARGN})
  set_tests_properties(${name} PROPERTIES LABELS cluster TIMEOUT 300 RUN_SERIAL ON
    ENVIRONMENT PYTHONPATH=${CMAKE_CURRENT_SOURCE_DIR})
endfunction()

cluster_script_test(cluster_test Python3::Interpreter faults/cluster_test.py)

# Nodes that come, go, are replaced and restart under load.
cluster_script_test(nodes_test Python3::Interpreter faults/nodes_test.py)

# Disks that hang or are full, files that decay, descriptors that run out.
add_library(disk_faults SHARED programs/disk_faults.cc)
target_link_libraries(disk_faults PRIVATE flotilla_flags ${CMAKE_DL_LIBS})
set_target_properties(disk_faults PROPERTIES LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/tests)
cluster_script_test(faults_test Python3::Interpreter faults/faults_test.py)

# Transactions, through the C++ client and kvctl.
flotilla_library(flotilla_client_load SOURCES programs/client_load.cc DEPS flotilla_client flotilla_base)
flotilla_binary(bank SOURCES programs/bank.cc DEPS flotilla_client_load)
flotilla_binary(lists SOURCES programs/lists.cc DEPS flotilla_client_load flotilla_sim_list_check)
flotilla_binary(diary SOURCES programs/diary.cc DEPS flotilla_client_load)
set_target_properties(bank diary lists PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/tests)
cluster_script_test(transactions_test Python3::Interpreter data/transactions_test.py)

# Policies of replication, read replicas, and what is lost with a leader.
cluster_script_test(replication_cluster_test Python3::Interpreter data/replication_test.py)

# Old versions: collected, kept for readers, shown.
cluster_script_test(vacuum_cluster_test Python3::Interpreter data/vacuum_cluster_test.py)

# A share of `./dev failover`.
cluster_script_test(failover Python3::Interpreter long/failover.py --kills 5)
set_tests_properties(failover PROPERTIES TIMEOUT 120)

# A share of `./dev restart-check`.
cluster_script_test(restart_check Python3::Interpreter long/restart_check.py --mib 512)

# A client that is not ours; Debian's own Python has its gRPC.
cluster_script_test(python_client_test ${FLOTILLA_DEBIAN_PYTHON} data/python_client_test.py)

# Makes a replica differ, for tools/ops_verify_test.py.
flotilla_binary(alter_replica SOURCES programs/alter_replica.cc DEPS flotilla_kv)
set_target_properties(alter_replica PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/tests)

# Faults of operators and hosts: one test for each file, named cluster_<file>.
file(GLOB operations_tests CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} */ops_*_test.py)
foreach(source IN LISTS operations_tests)
  get_filename_component(name ${source} NAME_WE)
  cluster_script_test(cluster_${name} ${FLOTILLA_DEBIAN_PYTHON} ${source})
endforeach()
# These need Debian's etcd packages.
set_tests_properties(cluster_ops_etcd_auth_test cluster_ops_etcd_differential_test
                     cluster_ops_etcd_import_test cluster_ops_etcdctl_test
                     PROPERTIES LABELS "cluster;debian")
