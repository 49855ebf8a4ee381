# Every library that the project uses, all from Debian 12; `./dev setup` installs them.

find_package(Threads REQUIRED)
find_package(PkgConfig REQUIRED)
find_package(absl CONFIG REQUIRED)
find_package(Protobuf REQUIRED)
find_package(RocksDB CONFIG REQUIRED)
find_package(fmt CONFIG REQUIRED)
find_package(spdlog CONFIG REQUIRED)
find_package(CLI11 CONFIG REQUIRED)
find_package(tomlplusplus CONFIG REQUIRED)
find_package(prometheus-cpp CONFIG REQUIRED)
find_package(GTest CONFIG REQUIRED)
find_package(benchmark CONFIG REQUIRED)
pkg_check_modules(GRPC REQUIRED IMPORTED_TARGET grpc++)
pkg_check_modules(ISAL REQUIRED IMPORTED_TARGET libisal)
# Its header is all of it that is used.
pkg_check_modules(XXHASH REQUIRED libxxhash)
pkg_check_modules(JEMALLOC REQUIRED jemalloc)
pkg_check_modules(EDIT REQUIRED IMPORTED_TARGET libedit)

# A program with the property FLOTILLA_ARCHIVES has its busiest libraries linked into it. As shared
# objects they reach their own functions and thread-local variables through tables, which shows in
# the CPU time of every write. Sanitizers tell libraries apart by their files, and keep them shared.
function(flotilla_dependency name)
  cmake_parse_arguments(PARSE_ARGV 1 arg "" "" "SHARED;ARCHIVES")
  set(archives "$<BOOL:$<TARGET_PROPERTY:FLOTILLA_ARCHIVES>>")
  if(FLOTILLA_SANITIZE)
    set(archives 0)
  endif()
  add_library(${name} INTERFACE)
  target_link_libraries(${name} INTERFACE "$<IF:${archives},${arg_ARCHIVES},${arg_SHARED}>")
endfunction()

list(TRANSFORM GRPC_LINK_LIBRARIES
  REPLACE "/lib(grpc[+]*|gpr|upb|address_sorting)[.]so$" "/lib\\1.a" OUTPUT_VARIABLE grpc_archives)
flotilla_dependency(flotilla_grpc
  SHARED PkgConfig::GRPC protobuf::libprotobuf
  ARCHIVES ${grpc_archives} -l:libprotobuf.a)
flotilla_dependency(flotilla_grpc_reflection
  SHARED grpc++_reflection
  ARCHIVES -l:libgrpc++_reflection.a)
flotilla_dependency(flotilla_rocksdb
  SHARED RocksDB::rocksdb-shared
  ARCHIVES -l:librocksdb.a snappy z bz2 lz4 zstd)

# The allocator of programs that need a fast one; a sanitizer brings its own.
add_library(flotilla_allocator INTERFACE)
if(NOT FLOTILLA_SANITIZE)
  target_link_libraries(flotilla_allocator INTERFACE -l:libjemalloc_pic.a)
endif()
