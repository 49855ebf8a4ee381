flotilla_sources(sources)
flotilla_library(flotilla_raft_log
  SOURCES ${sources}
  DEPS flotilla_base flotilla_raft_core flotilla_rocksdb)
