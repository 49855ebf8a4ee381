flotilla_sources(sources)
flotilla_test(archive_test SOURCES ${sources} DEPS flotilla_archive)

add_subdirectory(etcd)
add_subdirectory(storage)
