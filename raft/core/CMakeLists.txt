flotilla_sources(sources)
flotilla_library(flotilla_raft_core
  SOURCES ${sources}
  DEPS flotilla_base)
