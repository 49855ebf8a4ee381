flotilla_sources(sources)
flotilla_library(flotilla_oracle
  SOURCES ${sources}
  DEPS flotilla_raft)
