# How every target of this project is compiled and linked.
#
#   flotilla_library(NAME SOURCES ... DEPS ...)    a static library, include root = the repository
#   flotilla_client_library(NAME SOURCES ... DEPS ...)   one that is part of flotilla::client
#   flotilla_binary(NAME SOURCES ... DEPS ...)     a program in build/bin
#   flotilla_test(NAME SOURCES ... DEPS ... [LABELS ...] [ARGS ...])   a googletest program, one ctest entry
#
# Each also takes BATCHES, as in FlotillaBatches.cmake. All but the client libraries take
# PRECOMPILED KIND, as in FlotillaPrecompiled.cmake.

set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin)

# Off by default, because a newer compiler or library must not break a user's build.
option(FLOTILLA_WERROR "Treat warnings as errors" OFF)
option(FLOTILLA_FUZZ "Build the libFuzzer targets" OFF)
set(FLOTILLA_SANITIZE "" CACHE STRING "Sanitizers, as -fsanitize= takes them")

# Debian's Abseil includes <ciso646>, whose #warning fails a build with -Werror, here and in users'
# projects. With its include guard defined, that header is empty.
set(flotilla_abseil_definition _GLIBCXX_CISO646)
add_compile_definitions(${flotilla_abseil_definition})

add_library(flotilla_flags INTERFACE)
target_include_directories(flotilla_flags INTERFACE ${PROJECT_SOURCE_DIR})
# A build of the client library alone keeps the flags and the linker of whoever builds it.
if(FLOTILLA_PROGRAMS)
  # CHECK is on in every build; what libraries assert in their headers, in all but this one.
  set(CMAKE_CXX_FLAGS_RELEASE "-O2 -DNDEBUG")
  set(CMAKE_CXX_FLAGS_RELWITHDEBINFO "-O2 -g1 -DNDEBUG")
  set(CMAKE_CXX_FLAGS_DEBUG "-O0 -g")
  target_compile_options(flotilla_flags INTERFACE
    -Wall -Wextra -Wpedantic $<$<BOOL:${FLOTILLA_WERROR}>:-Werror> -Wno-unused-parameter
    -Wnon-virtual-dtor -Woverloaded-virtual -Wimplicit-fallthrough -fno-omit-frame-pointer -pthread)
  if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
    target_compile_options(flotilla_flags INTERFACE
      -Wno-missing-field-initializers  # for designated initializers
      -Wno-subobject-linkage           # GCC takes the sources of a batch for headers.
      -Wno-dangling-else               # for GoogleTest's macros
      # After inlining, these report paths in Abseil and libstdc++ that cannot be taken.
      -Wno-array-bounds -Wno-maybe-uninitialized)
  else()
    # scripts/tidy.py checks the locks too.
    target_compile_options(flotilla_flags INTERFACE -Wshadow -Wthread-safety)
  endif()
  set(CMAKE_LINKER_TYPE LLD)
  add_link_options(LINKER:--as-needed)
endif()
if(FLOTILLA_SANITIZE)
  set(CMAKE_CXX_FLAGS_RELEASE "-O1 -g1 -D_GLIBCXX_ASSERTIONS")
  set(CMAKE_CXX_FLAGS_DEBUG "-O0 -g1 -D_GLIBCXX_ASSERTIONS")
  add_compile_options(-fsanitize=${FLOTILLA_SANITIZE} -fno-sanitize-recover=all)
  add_link_options(-fsanitize=${FLOTILLA_SANITIZE})
endif()
if(FLOTILLA_FUZZ)
  add_compile_options(-fsanitize=fuzzer-no-link)
endif()

# GCC takes half the time at -O1. The client libraries, which are shipped as built, stay at -O2.
option(FLOTILLA_QUICK_BUILD "With GCC, compile all but the client libraries with -O1" OFF)
add_library(flotilla_program_flags INTERFACE)
target_link_libraries(flotilla_program_flags INTERFACE flotilla_flags)
if(FLOTILLA_QUICK_BUILD AND CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  target_compile_options(flotilla_flags INTERFACE --param=ggc-min-heapsize=524288)
  target_compile_options(flotilla_program_flags INTERFACE $<$<CONFIG:Release,RelWithDebInfo>:-O1>)
endif()

# It takes longer to optimize the code of a test than to run it as it is. Only a test program's own
# sources get these flags, never a library, so no unoptimized copy of an inline function can reach
# kvd, the simulator or a benchmark. Tests in FLOTILLA_OPTIMIZED_TESTS do not get them.
add_library(flotilla_test_flags INTERFACE)
target_compile_options(flotilla_test_flags INTERFACE $<$<CONFIG:Release,RelWithDebInfo>:-O0>)
if(FLOTILLA_SANITIZE)
  target_compile_options(flotilla_test_flags INTERFACE -fno-sanitize=fuzzer-no-link)
endif()

option(FLOTILLA_PLANTED "Build with planted bugs that the simulator can switch on" OFF)
if(FLOTILLA_PLANTED)
  add_compile_definitions(FLOTILLA_PLANTED)
endif()

include(FlotillaBatches)

# Sets `out` to the .cc files of the current folder and of FOLDERS, without those named by EXCEPT.
# FOLDERS may be patterns.
function(flotilla_sources out)
  cmake_parse_arguments(PARSE_ARGV 1 arg "" "" "FOLDERS;EXCEPT")
  list(TRANSFORM arg_FOLDERS APPEND "/*.cc")
  file(GLOB found CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} *.cc ${arg_FOLDERS})
  list(REMOVE_ITEM found ${arg_EXCEPT} "")
  set(${out} ${found} PARENT_SCOPE)
endfunction()

function(flotilla_library name)
  cmake_parse_arguments(PARSE_ARGV 1 arg "" "PRECOMPILED" "SOURCES;DEPS;BATCHES")
  flotilla_batch(sources ${name} SOURCES ${arg_SOURCES} BATCHES ${arg_BATCHES})
  add_library(${name} STATIC ${sources})
  target_link_libraries(${name} PUBLIC flotilla_flags ${arg_DEPS} PRIVATE flotilla_program_flags)
  flotilla_use_precompiled(${name} ${arg_PRECOMPILED} product)
endfunction()

# Users link these, so they pass on none of our flags, and they fit into a shared library.
function(flotilla_client_library name)
  cmake_parse_arguments(PARSE_ARGV 1 arg "" "PRECOMPILED" "SOURCES;DEPS;BATCHES")
  flotilla_batch(sources ${name} SOURCES ${arg_SOURCES} BATCHES ${arg_BATCHES})
  add_library(${name} STATIC ${sources})
  target_link_libraries(${name} PUBLIC ${arg_DEPS} PRIVATE $<BUILD_INTERFACE:flotilla_flags>)
  # Programs that were written for C++20 keep compiling against the public headers.
  target_compile_features(${name} PUBLIC cxx_std_20)
  set_target_properties(${name} PROPERTIES POSITION_INDEPENDENT_CODE ON)
  target_compile_definitions(${name} INTERFACE ${flotilla_abseil_definition})
  if(FLOTILLA_PROGRAMS)
    flotilla_use_precompiled(${name} client)
  endif()
endfunction()

function(flotilla_binary name)
  cmake_parse_arguments(PARSE_ARGV 1 arg "" "PRECOMPILED" "SOURCES;DEPS;BATCHES")
  flotilla_batch(sources ${name} SOURCES ${arg_SOURCES} BATCHES ${arg_BATCHES})
  add_executable(${name} ${sources})
  target_link_libraries(${name} PRIVATE flotilla_program_flags ${arg_DEPS} flotilla_core)
  flotilla_use_precompiled(${name} ${arg_PRECOMPILED} product)
endfunction()

function(flotilla_test name)
  cmake_parse_arguments(PARSE_ARGV 1 arg "" "TIMEOUT;PRECOMPILED" "SOURCES;DEPS;BATCHES;LABELS;ARGS")
  flotilla_batch(sources ${name} SOURCES ${arg_SOURCES} BATCHES ${arg_BATCHES})
  add_executable(${name} ${sources})
  target_link_libraries(${name} PRIVATE
    flotilla_flags ${arg_DEPS} flotilla_core GTest::gmock GTest::gtest_main)
  if(name IN_LIST FLOTILLA_OPTIMIZED_TESTS AND NOT FLOTILLA_SANITIZE)
    # A precompiled header fits one optimization level only.
    target_link_libraries(${name} PRIVATE flotilla_program_flags)
    flotilla_use_precompiled(${name} product)
  else()
    target_link_libraries(${name} PRIVATE flotilla_test_flags)
    flotilla_use_precompiled(${name} ${arg_PRECOMPILED} tests)
  endif()
  set_target_properties(${name} PROPERTIES
    RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/tests FLOTILLA_SOURCES "${arg_SOURCES}")
  add_test(NAME ${name} COMMAND ${name} ${arg_ARGS} WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
  if(NOT arg_LABELS)
    set(arg_LABELS unit)
  endif()
  if(NOT arg_TIMEOUT)
    set(arg_TIMEOUT 300)
  endif()
  if(FLOTILLA_SANITIZE)
    # Tests that simulate a cluster take about 15 times as long.
    math(EXPR arg_TIMEOUT "10 * ${arg_TIMEOUT}")
  endif()
  set_tests_properties(${name} PROPERTIES TIMEOUT ${arg_TIMEOUT} LABELS "${arg_LABELS}")
  if(name IN_LIST FLOTILLA_OPTIMIZED_TESTS)
    # CTest starts these first, so that no core is left idle at the end.
    set_tests_properties(${name} PROPERTIES COST 100)
  endif()
endfunction()
