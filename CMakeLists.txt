cmake_minimum_required(VERSION 3.25)
project(flotilla VERSION 1.0.0 LANGUAGES CXX)

# Inside another project (FetchContent, add_subdirectory), only flotilla::client is built.
option(FLOTILLA_PROGRAMS "Build kvd and kvctl, not only the client library" ${PROJECT_IS_TOP_LEVEL})
option(FLOTILLA_INSTALL "Generate the install rules" ${PROJECT_IS_TOP_LEVEL})
include(CMakeDependentOption)
cmake_dependent_option(FLOTILLA_TESTS "Build the tests, the simulator and the benchmark"
  ${PROJECT_IS_TOP_LEVEL} FLOTILLA_PROGRAMS OFF)

# g++ 12, Debian 12's default, destroys some temporaries of co_await expressions twice. The client
# library has no coroutines.
if(FLOTILLA_PROGRAMS
   AND (NOT CMAKE_CXX_COMPILER_ID STREQUAL "Clang" OR CMAKE_CXX_COMPILER_VERSION VERSION_LESS 19))
  message(FATAL_ERROR
    "Flotilla builds with clang 19 or newer; this is ${CMAKE_CXX_COMPILER_ID} "
    "${CMAKE_CXX_COMPILER_VERSION} (${CMAKE_CXX_COMPILER}). g++ 12 miscompiles coroutines. "
    "Run `./dev build`, or configure with `cmake --preset release`. To build only the client "
    "library with this compiler, pass -DFLOTILLA_PROGRAMS=OFF.")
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
