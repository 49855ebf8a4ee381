# Builds RocksDB, gRPC and protobuf from Debian's sources into lib/, for scripts/optimized.sh.
#
# The archives replace Debian's at link time. Flotilla still compiles against the installed headers,
# so no option here may change what a public header declares.
cmake_minimum_required(VERSION 4.4)
project(flotilla_libraries LANGUAGES C CXX)

set(SOURCES "" CACHE PATH "The directory that has rocksdb, grpc and protobuf")
set(CMAKE_ARCHIVE_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/lib)
set(CMAKE_CXX_STANDARD 17)
set(CMAKE_POLICY_DEFAULT_CMP0077 NEW)
set(CMAKE_POLICY_VERSION_MINIMUM 3.10)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)
set(CMAKE_C_FLAGS_RELEASE "-O2 -DNDEBUG -w -fno-omit-frame-pointer")
set(CMAKE_CXX_FLAGS_RELEASE
  "${CMAKE_C_FLAGS_RELEASE} -Wno-missing-template-arg-list-after-template-kw")

foreach(library ABSL CARES PROTOBUF RE2 SSL ZLIB)
  set(gRPC_${library}_PROVIDER package CACHE STRING "")
endforeach()
set(gRPC_INSTALL OFF CACHE BOOL "")
set(gRPC_BUILD_CODEGEN OFF CACHE BOOL "")
add_subdirectory(${SOURCES}/grpc grpc EXCLUDE_FROM_ALL)
# It uses a template of Debian's Abseil, which clang 18 and newer would name differently than g++.
target_compile_options(grpc PRIVATE -fclang-abi-compat=17)
# Most of gRPC's many files are small, and take less time than these headers.
foreach(header
    algorithm atomic functional map memory set sstream string vector absl/container/flat_hash_map.h
    absl/container/inlined_vector.h absl/functional/any_invocable.h absl/status/statusor.h
    absl/strings/str_cat.h absl/strings/str_format.h absl/strings/str_join.h
    absl/strings/str_split.h absl/synchronization/mutex.h absl/types/variant.h)
  foreach(target grpc grpc++)
    target_precompile_headers(${target} PRIVATE "$<$<COMPILE_LANGUAGE:CXX>:<${header}$<ANGLE-R>>")
  endforeach()
endforeach()

set(protobuf_BUILD_TESTS OFF)
set(protobuf_INSTALL OFF)
add_subdirectory(${SOURCES}/protobuf protobuf EXCLUDE_FROM_ALL)

foreach(option PORTABLE WITH_SNAPPY WITH_LZ4 WITH_ZLIB WITH_ZSTD WITH_BZ2)
  set(${option} ON)
endforeach()
foreach(option
    FAIL_ON_WARNINGS ROCKSDB_BUILD_SHARED WITH_BENCHMARK_TOOLS WITH_CORE_TOOLS WITH_TOOLS
    WITH_TRACE_TOOLS WITH_GFLAGS WITH_LIBURING WITH_IOSTATS_CONTEXT WITH_PERF_CONTEXT)
  set(${option} OFF)
endforeach()
set(USE_RTTI ON CACHE STRING "")
# Otherwise RocksDB puts ccache before every command of this project.
set(CCACHE_FOUND OFF CACHE BOOL "")
add_subdirectory(${SOURCES}/rocksdb rocksdb EXCLUDE_FROM_ALL)
get_target_property(sources rocksdb SOURCES)
list(TRANSFORM sources
  REPLACE "^table/block_based/block_based_table_reader.cc$" ${PROJECT_SOURCE_DIR}/table_reader.cxx)
set_target_properties(rocksdb PROPERTIES
  SOURCES "${sources}" UNITY_BUILD ON UNITY_BUILD_BATCH_SIZE 40)

add_custom_target(libraries ALL)
add_dependencies(libraries grpc++ libprotobuf rocksdb)
