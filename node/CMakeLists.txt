flotilla_sources(sources FOLDERS *)
flotilla_library(flotilla_node PRECOMPILED shard
  SOURCES ${sources}
  BATCHES "backup recovery verify" "feed lease wire_v1 auth"
  DEPS flotilla_shard flotilla_archive)
