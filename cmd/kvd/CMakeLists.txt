flotilla_binary(kvd SOURCES main.cc allocator.cc
  DEPS flotilla_kvd_lib flotilla_allocator absl::synchronization)
set_target_properties(kvd PROPERTIES FLOTILLA_ARCHIVES ON)
