flotilla_sources(sources FOLDERS *)
flotilla_library(flotilla_kv
  SOURCES ${sources}
  BATCHES engine
  DEPS flotilla_base flotilla_raft_core flotilla_rocksdb flotilla_zstd absl::btree absl::flat_hash_map)
