cmake_minimum_required(VERSION 3.25)
project(flotilla VERSION 0.2.0 LANGUAGES CXX)

# g++ 12, Debian 12's default, destroys some temporaries of co_await expressions twice.
if(NOT CMAKE_CXX_COMPILER_ID STREQUAL "Clang" OR CMAKE_CXX_COMPILER_VERSION VERSION_LESS 19)
  message(FATAL_ERROR
    "Flotilla builds with clang 19 or newer; this is ${CMAKE_CXX_COMPILER_ID} "
    "${CMAKE_CXX_COMPILER_VERSION} (${CMAKE_CXX_COMPILER}). g++ 12 miscompiles coroutines. "
    "Run `./dev build`, or configure with `cmake --preset release`.")
endif()

list(APPEND CMAKE_MODULE_PATH ${PROJECT_SOURCE_DIR}/base/cmake)
include(FlotillaTargets)
include(FlotillaDependencies)
include(FlotillaPrecompiled)

option(FLOTILLA_TESTS "Build the tests, the simulator and the benchmark" ON)

add_subdirectory(base)
add_subdirectory(proto)
add_subdirectory(raft)
add_subdirectory(kv)
add_subdirectory(shard)
add_subdirectory(client)
add_subdirectory(cmd)
if(FLOTILLA_TESTS)
  enable_testing()
  add_subdirectory(tests)
endif()
