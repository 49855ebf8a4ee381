# Every library that the project uses. `./dev setup` installs them from Debian 12, and
# deploy/conda/environment.yml lists them for other systems.

include(FlotillaClientDependencies)
# Only its header is used.
find_path(FLOTILLA_XXHASH_INCLUDE_DIR xxhash.h REQUIRED)

if(FLOTILLA_PROGRAMS)
  find_package(PkgConfig REQUIRED)
  find_package(OpenSSL 3 REQUIRED COMPONENTS SSL)
  find_package(RocksDB CONFIG REQUIRED)
  find_package(spdlog CONFIG REQUIRED)
  find_package(CLI11 CONFIG REQUIRED)
  find_package(tomlplusplus CONFIG REQUIRED)
  find_package(prometheus-cpp CONFIG REQUIRED)
  find_package(nlohmann_json CONFIG REQUIRED)
  find_package(pugixml CONFIG REQUIRED)
  find_package(CURL 7.88 REQUIRED)
  pkg_check_modules(ZSTD REQUIRED IMPORTED_TARGET libzstd)
  pkg_check_modules(ISAL REQUIRED IMPORTED_TARGET libisal)
  pkg_check_modules(EDIT REQUIRED IMPORTED_TARGET libedit)
endif()
if(FLOTILLA_TESTS)
  find_package(GTest CONFIG REQUIRED)
  find_package(benchmark CONFIG REQUIRED)
endif()

# A program with the property FLOTILLA_ARCHIVES has its busiest libraries linked into it. As shared
# objects they reach their own functions and thread-local variables through tables, which shows in
# the CPU time of every write. Sanitizers tell libraries apart by their files, and keep them shared.
# The lists of archives below are Debian's, so only the presets turn the option on.
option(FLOTILLA_STATIC_LIBRARIES "Link gRPC, protobuf, RocksDB and jemalloc into the programs" OFF)

function(flotilla_dependency name)
  cmake_parse_arguments(PARSE_ARGV 1 arg "" "" "SHARED;ARCHIVES")
  add_library(${name} INTERFACE)
  if(FLOTILLA_STATIC_LIBRARIES AND NOT FLOTILLA_SANITIZE)
    set(archives "$<BOOL:$<TARGET_PROPERTY:FLOTILLA_ARCHIVES>>")
    target_link_libraries(${name} INTERFACE
      "$<BUILD_INTERFACE:$<IF:${archives},${arg_ARCHIVES},${arg_SHARED}>>"
      "$<INSTALL_INTERFACE:${arg_SHARED}>")
  else()
    target_link_libraries(${name} INTERFACE ${arg_SHARED})
  endif()
endfunction()

# One call of pkg-config takes over a second for gRPC, and pkg_check_modules() would make 14.
if(FLOTILLA_STATIC_LIBRARIES AND FLOTILLA_PROGRAMS AND NOT FLOTILLA_SANITIZE)
  execute_process(COMMAND ${PKG_CONFIG_EXECUTABLE} --libs-only-l grpc++
    OUTPUT_VARIABLE grpc_archives COMMAND_ERROR_IS_FATAL ANY)
  separate_arguments(grpc_archives UNIX_COMMAND "${grpc_archives}")
  list(REMOVE_DUPLICATES grpc_archives)
  list(TRANSFORM grpc_archives REPLACE "^-l(grpc[+]*|gpr|upb|address_sorting)$" "-l:lib\\1.a")
endif()
flotilla_dependency(flotilla_grpc
  SHARED gRPC::grpc++ protobuf::libprotobuf
  ARCHIVES ${grpc_archives} -l:libprotobuf.a)
if(FLOTILLA_SANITIZE STREQUAL "thread")
  add_library(flotilla_tsan_grpc OBJECT ${PROJECT_SOURCE_DIR}/scripts/tsan_grpc.cc)
  target_link_libraries(flotilla_grpc INTERFACE
    "$<BUILD_INTERFACE:$<TARGET_OBJECTS:flotilla_tsan_grpc>>" absl::synchronization)
  add_library(flotilla_tsan_libstdcxx OBJECT ${PROJECT_SOURCE_DIR}/scripts/tsan_libstdcxx.cc)
  set_target_properties(flotilla_tsan_libstdcxx PROPERTIES POSITION_INDEPENDENT_CODE ON)
  target_link_libraries(flotilla_flags INTERFACE $<TARGET_OBJECTS:flotilla_tsan_libstdcxx>)
  add_link_options(LINKER:--wrap=_ZNSt8__detail11__wait_implEPKvRNS_16__wait_args_baseE)
endif()

if(FLOTILLA_PROGRAMS)
  flotilla_dependency(flotilla_grpc_reflection
    SHARED gRPC::grpc++_reflection
    ARCHIVES -l:libgrpc++_reflection.a)
  flotilla_dependency(flotilla_rocksdb
    SHARED RocksDB::rocksdb-shared
    ARCHIVES -l:librocksdb.a snappy z bz2 lz4 zstd)

  add_library(flotilla_zstd INTERFACE)
  target_link_libraries(flotilla_zstd INTERFACE PkgConfig::ZSTD)

  # The allocator of programs that need a fast one; a sanitizer brings its own.
  add_library(flotilla_allocator INTERFACE)
  if(NOT FLOTILLA_SANITIZE)
    if(FLOTILLA_STATIC_LIBRARIES)
      find_library(FLOTILLA_JEMALLOC libjemalloc_pic.a REQUIRED)
    else()
      find_library(FLOTILLA_JEMALLOC jemalloc REQUIRED)
    endif()
    target_link_libraries(flotilla_allocator INTERFACE ${FLOTILLA_JEMALLOC})
  endif()
endif()
