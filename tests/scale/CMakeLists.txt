# The measurements behind `./dev scale`.

flotilla_library(flotilla_scale_lib PRECOMPILED node SOURCES large_cluster.cc meter.cc DEPS flotilla_sim_cluster)

flotilla_binary(flotilla_scale PRECOMPILED node SOURCES main.cc
  DEPS flotilla_scale_lib CLI11::CLI11)
set_target_properties(flotilla_scale PROPERTIES FLOTILLA_ARCHIVES ON)

flotilla_binary(flotilla_oracle_requester PRECOMPILED node SOURCES oracle_requester.cc
  DEPS flotilla_kvd_lib flotilla_allocator absl::synchronization)
set_target_properties(flotilla_oracle_requester PROPERTIES FLOTILLA_ARCHIVES ON)

flotilla_test(scale_test PRECOMPILED node_tests SOURCES scale_test.cc DEPS flotilla_scale_lib LABELS unit)
