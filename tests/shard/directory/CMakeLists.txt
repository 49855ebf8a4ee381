flotilla_sources(sources)
flotilla_test(directory_test
  SOURCES ${sources}
  DEPS flotilla_directory
  LABELS unit)
