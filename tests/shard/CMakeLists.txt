# The folders mirror those of shard/. Their tests need no whole node.
flotilla_sources(sources
  FOLDERS admin api bootstrap datadir lost_writes peers replica request routing txn vacuum wire)
flotilla_test(shard_test PRECOMPILED node_tests
  SOURCES ${sources}
  BATCHES "replica request"
  DEPS flotilla_node flotilla_kv_testing flotilla_sim_executor flotilla_sim_fs
  LABELS unit)

add_subdirectory(placement)
add_subdirectory(directory)
add_subdirectory(gossip)
add_subdirectory(locking)
add_subdirectory(oracle)
