flotilla_sources(sources)
flotilla_test(storage_test SOURCES ${sources} DEPS flotilla_storage)
