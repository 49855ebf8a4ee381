add_subdirectory(etcd)
add_subdirectory(storage)
