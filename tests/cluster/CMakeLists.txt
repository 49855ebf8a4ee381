# Real processes on loopback: kvd and kvctl as people run them.

flotilla_script_test(cluster_test faults/cluster_test.py PROCESSES)

# Nodes that come, go, are replaced and restart under load.
flotilla_script_test(nodes_test faults/nodes_test.py PROCESSES)

# Disks that hang or are full, files that decay, descriptors that run out.
add_library(disk_faults SHARED programs/disk_faults.cc)
target_link_libraries(disk_faults PRIVATE flotilla_flags ${CMAKE_DL_LIBS})
# A sanitizer's symbolizer inherits LD_PRELOAD, and cannot load an instrumented library.
target_compile_options(disk_faults PRIVATE -fno-sanitize=all)
target_link_options(disk_faults PRIVATE -fno-sanitize=all)
set_target_properties(disk_faults PROPERTIES LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/tests)
flotilla_script_test(faults_test faults/faults_test.py PROCESSES)

# Transactions, through the C++ client and kvctl.
flotilla_library(flotilla_client_load SOURCES programs/client_load.cc DEPS flotilla_client flotilla_base)
flotilla_binary(bank SOURCES programs/bank.cc DEPS flotilla_client_load)
flotilla_binary(lists SOURCES programs/lists.cc DEPS flotilla_client_load flotilla_sim_list_check)
flotilla_binary(diary SOURCES programs/diary.cc DEPS flotilla_client_load)
set_target_properties(bank diary lists PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/tests)
flotilla_script_test(transactions_test data/transactions_test.py PROCESSES)

# Advertised addresses that lead to another cluster.
flotilla_script_test(foreign_address_test faults/foreign_address_test.py PROCESSES)

# Policies of replication, read replicas, and what is lost with a leader.
flotilla_script_test(replication_cluster_test data/replication_test.py PROCESSES)

# Old versions: collected, kept for readers, shown.
flotilla_script_test(vacuum_cluster_test data/vacuum_cluster_test.py PROCESSES)

# A share of `./dev failover`.
flotilla_script_test(failover long/failover.py PROCESSES ALONE NO_UNITTEST ARGS --kills 5)

# A share of `./dev restart-check`.
flotilla_script_test(restart_check long/restart_check.py PROCESSES ALONE NO_UNITTEST ARGS --mib 512)

# A client that is not ours; Debian's own Python has its gRPC.
flotilla_script_test(python_client_test data/python_client_test.py PROCESSES)
# Its large scans run at low priority. Instrumented, they miss their deadline beside another test.
if(FLOTILLA_SANITIZE)
  set_tests_properties(python_client_test PROPERTIES RUN_SERIAL ON)
endif()

# Makes a replica differ, for tools/ops_verify_test.py.
flotilla_binary(alter_replica SOURCES programs/alter_replica.cc DEPS flotilla_kv)
set_target_properties(alter_replica PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/tests)

# Faults of operators and hosts: one test for each file, named cluster_<file>.
file(GLOB operations_tests CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} */ops_*_test.py)
foreach(source IN LISTS operations_tests)
  get_filename_component(name ${source} NAME_WE)
  flotilla_script_test(cluster_${name} ${source} PROCESSES)
endforeach()
# These need Debian's etcd packages.
set_tests_properties(cluster_ops_etcd_auth_test cluster_ops_etcd_differential_test
                     cluster_ops_etcd_import_test cluster_ops_etcdctl_test
                     cluster_ops_etcd_stop_test cluster_ops_etcd_list_test
                     cluster_ops_etcd_memory_test cluster_ops_request_floods_test
                     cluster_ops_many_calls_test cluster_ops_etcd_management_test
                     cluster_ops_etcd_resume_test cluster_ops_etcd_snapshot_test
                     cluster_ops_etcd_command_test cluster_ops_etcd_size_test
                     cluster_ops_etcd_web_socket_test cluster_ops_etcd_http2_test
                     cluster_ops_etcd_users_move_test cluster_ops_etcd_grpc_test
                     cluster_ops_tenant_test cluster_ops_tenant_isolation_test
                     cluster_ops_tenant_quota_test cluster_ops_tenant_flood_test
                     cluster_ops_tenant_differential_test
                     PROPERTIES LABELS "cluster;debian")
# These are slow. `./dev test --long` and `./dev cluster-test` run them; CI does not.
set_property(TEST cluster_ops_etcd_memory_test cluster_ops_request_floods_test
                  cluster_ops_many_calls_test cluster_ops_etcd_size_test
                  cluster_ops_tenant_differential_test cluster_ops_backup_model_test
             APPEND PROPERTY LABELS long)
# It fills a node with hundreds of megabytes many times.
set_tests_properties(cluster_ops_etcd_memory_test PROPERTIES TIMEOUT 1200)
# These assert on elapsed time, with too little margin for other clusters beside them.
set_tests_properties(cluster_test nodes_test faults_test cluster_ops_time_test
                     cluster_ops_cold_data_test cluster_ops_lease_test cluster_ops_tenant_flood_test
                     PROPERTIES RUN_SERIAL ON)
