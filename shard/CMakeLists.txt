add_subdirectory(gossip)

flotilla_sources(sources FOLDERS closed health locking peers txn upgrade vacuum)
flotilla_library(flotilla_shard
  SOURCES ${sources}
  DEPS flotilla_directory flotilla_gossip flotilla_oracle flotilla_placement flotilla_kv flotilla_raft flotilla_raft_transport_codec absl::strings)

add_subdirectory(directory)
add_subdirectory(oracle)
add_subdirectory(placement)
