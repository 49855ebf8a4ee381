flotilla_sources(sources)
flotilla_test(policy_test
  SOURCES ${sources}
  DEPS flotilla_node
  LABELS unit)
