flotilla_binary(kvd SOURCES main.cc allocator.cc send_wrapper.cc
  DEPS flotilla_kvd_lib flotilla_allocator absl::synchronization)
set_target_properties(kvd PROPERTIES FLOTILLA_ARCHIVES ON)
target_link_options(kvd PRIVATE LINKER:--wrap=sendmsg)
