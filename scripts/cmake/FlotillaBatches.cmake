# Compiles several sources of a target as one, in less than half the time: they read the same headers
# and instantiate the same templates. So names in unnamed namespaces must differ within a batch.
#
# CMake's own unity builds count files off, so that a new file changes every later batch, and name
# them by absolute paths, so that ccache misses in another checkout.

option(FLOTILLA_UNITY "Compile several sources as one" ON)

# flotilla_batch(OUT TARGET SOURCES ... [BATCHES "FOLDER_OR_FILE ..." ...])
#
# Sets OUT to what TARGET compiles. A source belongs to the first batch that names it or a folder
# above it, and otherwise to the batch `rest`.
function(flotilla_batch out target)
  cmake_parse_arguments(PARSE_ARGV 2 arg "" "" "SOURCES;BATCHES")
  set(compiled "")
  set(names "")
  foreach(source IN LISTS arg_SOURCES)
    cmake_path(ABSOLUTE_PATH source NORMALIZE OUTPUT_VARIABLE path)
    cmake_path(IS_PREFIX PROJECT_BINARY_DIR ${path} generated)
    if(NOT FLOTILLA_UNITY OR generated)
      list(APPEND compiled ${source})
      continue()
    endif()
    cmake_path(RELATIVE_PATH path OUTPUT_VARIABLE local)
    set(name rest)
    foreach(batch IN LISTS arg_BATCHES)
      string(REPLACE " " "|" pattern "${batch}")
      if(local MATCHES "^(${pattern})(/|$)")
        string(REGEX REPLACE " .*|[.]cc" "" name "${batch}")
        string(MAKE_C_IDENTIFIER ${name} name)
        break()
      endif()
    endforeach()
    cmake_path(RELATIVE_PATH path BASE_DIRECTORY ${PROJECT_SOURCE_DIR})
    string(APPEND text_${name} "#include \"${path}\"\n")
    list(APPEND names ${name})
  endforeach()
  list(REMOVE_DUPLICATES names)
  foreach(name IN LISTS names)
    set(file ${CMAKE_CURRENT_BINARY_DIR}/batches/${target}.${name}.cc)
    file(CONFIGURE OUTPUT ${file} CONTENT "${text_${name}}")
    list(APPEND compiled ${file})
  endforeach()
  set(${out} ${compiled} PARENT_SCOPE)
endfunction()
