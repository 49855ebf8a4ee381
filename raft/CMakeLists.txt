foreach(folder core log transport)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${folder}/CMakeLists.txt)
    add_subdirectory(${folder})
  endif()
endforeach()

flotilla_sources(sources)
flotilla_library(flotilla_raft
  SOURCES ${sources}
  DEPS flotilla_raft_core flotilla_raft_log flotilla_proto flotilla_rocksdb)
