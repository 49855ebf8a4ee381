flotilla_sources(sources)
flotilla_test(locking_test
  SOURCES ${sources}
  DEPS flotilla_shard
  LABELS unit)
