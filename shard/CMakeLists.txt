# These are libraries of their own, so that their tests and tools link nothing else.
set(libraries directory gossip oracle placement)
foreach(library IN LISTS libraries)
  add_subdirectory(${library})
endforeach()

flotilla_sources(sources FOLDERS * replica/*)
list(JOIN libraries | pattern)
list(FILTER sources EXCLUDE REGEX "^(${pattern})/")
flotilla_library(flotilla_shard PRECOMPILED shard
  SOURCES ${sources}
  BATCHES replica "txn local locking" "routing request wire api"
  DEPS
    flotilla_directory flotilla_gossip flotilla_oracle flotilla_placement flotilla_kv flotilla_raft
    flotilla_raft_transport_codec absl::strings)
