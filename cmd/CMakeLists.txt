add_subdirectory(kvd)
add_subdirectory(kvctl)

if(FLOTILLA_STATIC_LIBRARIES)
  # Where deploy/CMakeLists.txt installs the compiler's libstdc++.
  foreach(program kvd kvctl)
    target_link_options(${program} PRIVATE [[LINKER:-rpath,$ORIGIN/../lib/flotilla]])
  endforeach()
endif()
