flotilla_sources(sources FOLDERS *)
flotilla_library(flotilla_node SOURCES ${sources} DEPS flotilla_shard flotilla_archive)
