flotilla_sources(sources)
flotilla_library(flotilla_directory
  SOURCES ${sources}
  DEPS flotilla_kv flotilla_proto)
