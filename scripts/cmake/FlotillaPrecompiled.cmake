# Headers that are compiled once: reading them takes seconds for each source.
#
#   flotilla_use_precompiled(TARGET KIND...)   the first KIND counts
#
#   client, product   the headers of other projects
#   shard             also the replica and the router, which most of shard/ and node/ includes
#   node              also node/node.h and the API's messages, for what serves or simulates a node
#   tests, node_tests product and node without optimization, and with GoogleTest
#
# Nothing in shard/ and node/ catches an exception, so one ends the process. The kind `shard`
# therefore leaves out the code that would unwind the stack, which saves a fifth of the compile time.
# scripts/check.py refuses a `catch` there.
#
# Sources still include what they use. The debug preset builds without, and `./dev check` compiles
# each header alone.

if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  set(flotilla_no_unwinding -fignore-exceptions)
elseif(RocksDB_VERSION VERSION_LESS 10) # Later headers have a `throw`, which this flag refuses.
  set(flotilla_no_unwinding -fno-exceptions -DSPDLOG_NO_EXCEPTIONS)
endif()

# flotilla_precompile(KIND HEADERS ... DEPS ...)
function(flotilla_precompile kind)
  cmake_parse_arguments(PARSE_ARGV 1 arg "" "" "HEADERS;DEPS")
  set(name flotilla_precompiled_${kind})
  file(CONFIGURE OUTPUT ${name}.cc CONTENT "")
  add_library(${name} OBJECT EXCLUDE_FROM_ALL ${PROJECT_BINARY_DIR}/${name}.cc)
  target_link_libraries(${name} PRIVATE flotilla_flags flotilla_grpc fmt::fmt ${arg_DEPS})
  list(TRANSFORM arg_HEADERS REPLACE "(.+)" "<\\1>")
  target_precompile_headers(${name} PRIVATE ${arg_HEADERS})
  target_compile_options(${name} PRIVATE
    "$<$<CXX_COMPILER_ID:Clang>:SHELL:-Xclang -fno-pch-timestamp>")
endfunction()

function(flotilla_use_precompiled name kind)
  target_precompile_headers(${name} REUSE_FROM flotilla_precompiled_${kind})
  # GCC refuses a precompiled header that was made with other macros.
  target_compile_definitions(${name} PRIVATE
    $<TARGET_PROPERTY:flotilla_precompiled_${kind},COMPILE_DEFINITIONS>)
  if(kind STREQUAL "shard")
    target_compile_options(${name} PRIVATE ${flotilla_no_unwinding})
  endif()
endfunction()

set(libraries
  algorithm atomic charconv chrono condition_variable coroutine deque fstream functional map memory
  mutex optional set shared_mutex span sstream string unordered_map variant vector
  absl/functional/any_invocable.h absl/status/statusor.h google/protobuf/descriptor.pb.h
  google/protobuf/generated_message_bases.h google/protobuf/map_field_inl.h grpcpp/grpcpp.h
  base/format_instances.h)
if(Protobuf_VERSION VERSION_GREATER_EQUAL 4)
  list(TRANSFORM libraries REPLACE map_field_inl map_field)
endif()
flotilla_precompile(client HEADERS ${libraries})
set_target_properties(flotilla_precompiled_client PROPERTIES POSITION_INDEPENDENT_CODE ON)

list(APPEND libraries spdlog/logger.h rocksdb/db.h rocksdb/file_system.h)
set(node_headers base/task.h node/node.h flotilla/v1/cluster.pb.h flotilla/v1/directory.pb.h
  flotilla/v1/kv.pb.h flotilla/v1/transactions.pb.h)
set(product_libraries spdlog::spdlog flotilla_program_flags)
flotilla_precompile(product HEADERS ${libraries} DEPS ${product_libraries})
flotilla_precompile(shard
  HEADERS ${libraries} base/task.h shard/replica/replica.h shard/routing/request_router.h
  DEPS ${product_libraries} flotilla_proto)
target_compile_options(flotilla_precompiled_shard PRIVATE ${flotilla_no_unwinding})
flotilla_precompile(node
  HEADERS ${libraries} ${node_headers} DEPS ${product_libraries} flotilla_proto)
if(FLOTILLA_TESTS)
  set(test_libraries spdlog::spdlog flotilla_test_flags GTest::gmock)
  flotilla_precompile(tests HEADERS ${libraries} gmock/gmock.h DEPS ${test_libraries})
  flotilla_precompile(node_tests
    HEADERS ${libraries} gmock/gmock.h ${node_headers} DEPS ${test_libraries} flotilla_proto)
endif()
