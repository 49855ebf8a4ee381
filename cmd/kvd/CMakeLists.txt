flotilla_binary(kvd SOURCES main.cc allocator.cc send_wrapper.cc
  DEPS flotilla_kvd_lib flotilla_allocator absl::synchronization)
set_target_properties(kvd PROPERTIES FLOTILLA_ARCHIVES ON)
target_link_options(kvd PRIVATE LINKER:--wrap=sendmsg)

set(FLOTILLA_ARCHIVE_DIRECTORY "" CACHE PATH "Archives that replace Debian's: scripts/optimized.sh")
if(FLOTILLA_ARCHIVE_DIRECTORY)
  file(GLOB archives ${FLOTILLA_ARCHIVE_DIRECTORY}/*.a)
  target_link_directories(kvd BEFORE PRIVATE ${FLOTILLA_ARCHIVE_DIRECTORY})
  set_target_properties(kvd PROPERTIES LINK_DEPENDS "${archives}" SKIP_BUILD_RPATH ON)
endif()
