flotilla_sources(sources)
flotilla_library(flotilla_archive
  SOURCES ${sources}
  DEPS flotilla_base flotilla_proto flotilla_zstd)

add_subdirectory(etcd)
add_subdirectory(storage)
