flotilla_sources(sources)
flotilla_library(flotilla_placement
  SOURCES ${sources}
  DEPS flotilla_directory)
