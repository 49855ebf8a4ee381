cmake_minimum_required(VERSION 4.4)
project(flotilla VERSION 1.0.0 LANGUAGES CXX)

# Inside another project (FetchContent, add_subdirectory), only flotilla::client is built.
option(FLOTILLA_PROGRAMS "Build kvd and kvctl, not only the client library" ${PROJECT_IS_TOP_LEVEL})
option(FLOTILLA_INSTALL "Generate the install rules" ${PROJECT_IS_TOP_LEVEL})
include(CMakeDependentOption)
cmake_dependent_option(FLOTILLA_TESTS "Build the tests, the simulator and the benchmark"
  ${PROJECT_IS_TOP_LEVEL} FLOTILLA_PROGRAMS OFF)

# Debian 12's own GCC, version 12, destroys some temporaries of co_await expressions twice.
if(NOT (CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND CMAKE_CXX_COMPILER_VERSION VERSION_GREATER_EQUAL 16)
   AND NOT (CMAKE_CXX_COMPILER_ID STREQUAL "Clang"
            AND CMAKE_CXX_COMPILER_VERSION VERSION_GREATER_EQUAL 22))
  message(FATAL_ERROR
    "Flotilla needs GCC 16 or newer, or Clang 22 or newer; this is ${CMAKE_CXX_COMPILER_ID} "
    "${CMAKE_CXX_COMPILER_VERSION} (${CMAKE_CXX_COMPILER}). See docs/install.md.")
endif()

list(APPEND CMAKE_MODULE_PATH ${PROJECT_SOURCE_DIR}/scripts/cmake)
include(GNUInstallDirs)
include(FlotillaTargets)
include(FlotillaDependencies)
if(FLOTILLA_PROGRAMS)
  include(FlotillaPrecompiled)
endif()

add_subdirectory(base)
add_subdirectory(proto)
add_subdirectory(client)
if(FLOTILLA_PROGRAMS)
  add_subdirectory(raft)
  add_subdirectory(kv)
  add_subdirectory(archive)
  add_subdirectory(shard)
  add_subdirectory(node)
  add_subdirectory(server)
  add_subdirectory(cmd)
endif()
if(FLOTILLA_INSTALL)
  add_subdirectory(deploy)
endif()
if(FLOTILLA_TESTS)
  enable_testing()
  add_subdirectory(tests)
endif()
