flotilla_library(flotilla_kv_testing
  SOURCES
    machine.cc
  DEPS flotilla_kv flotilla_sim_fs GTest::gtest)

flotilla_test(fall_back_test SOURCES store/fall_back_test.cc DEPS flotilla_kv_testing LABELS unit)

flotilla_test(kv_split_test
  SOURCES
    store/absorb_crash_test.cc
    store/absorb_test.cc
    store/split_crash_test.cc
    store/split_test.cc
  DEPS flotilla_kv_testing
  LABELS unit)

flotilla_test(kv_space_test
  SOURCES
    engine/engine_test.cc
    store/page_limit_test.cc
    engine/space_test.cc
    store/version_index_test.cc
  DEPS flotilla_kv_testing
  LABELS unit)

# All other tests.
set(taken machine.cc)
foreach(test fall_back_test kv_split_test kv_space_test)
  get_target_property(sources ${test} FLOTILLA_SOURCES)
  list(APPEND taken ${sources})
endforeach()
flotilla_sources(sources FOLDERS * EXCEPT ${taken})
flotilla_test(kv_test
  SOURCES ${sources}
  BATCHES store
  DEPS flotilla_kv flotilla_sim_fs flotilla_kv_testing
  LABELS unit)
