# Headers of other projects, compiled once: reading them takes seconds for each source.
#
#   flotilla_use_precompiled(TARGET client|product|tests)
#
# Sources still include what they use. The debug preset builds without, and `./dev check` compiles
# each header alone.

function(flotilla_precompile kind)
  set(name flotilla_precompiled_${kind})
  file(CONFIGURE OUTPUT ${name}.cc CONTENT "")
  add_library(${name} OBJECT EXCLUDE_FROM_ALL ${PROJECT_BINARY_DIR}/${name}.cc)
  target_link_libraries(${name} PRIVATE flotilla_flags flotilla_grpc)
  target_precompile_headers(${name} PRIVATE ${ARGN})
  # Not from ccache: it names the directory that it was made in. Without times in it, what was
  # compiled with it is found there again.
  set_target_properties(${name} PROPERTIES CXX_COMPILER_LAUNCHER "")
  target_compile_options(${name} PRIVATE "SHELL:-Xclang -fno-pch-timestamp")
endfunction()

function(flotilla_use_precompiled name kind)
  target_precompile_headers(${name} REUSE_FROM flotilla_precompiled_${kind})
endfunction()

set(precompiled
  <algorithm> <atomic> <charconv> <chrono> <condition_variable> <coroutine> <deque> <fstream>
  <functional> <map> <memory> <mutex> <optional> <set> <shared_mutex> <span> <sstream> <string>
  <unordered_map> <variant> <vector>
  <absl/functional/any_invocable.h> <absl/status/statusor.h>
  <google/protobuf/generated_message_bases.h> <google/protobuf/map_field_inl.h> <grpcpp/grpcpp.h>)
if(Protobuf_VERSION VERSION_GREATER_EQUAL 4)
  list(TRANSFORM precompiled REPLACE map_field_inl map_field)
endif()
flotilla_precompile(client ${precompiled})
set_target_properties(flotilla_precompiled_client PROPERTIES POSITION_INDEPENDENT_CODE ON)

list(APPEND precompiled <spdlog/logger.h> <rocksdb/db.h> <rocksdb/file_system.h>)
flotilla_precompile(product ${precompiled})
target_link_libraries(flotilla_precompiled_product PRIVATE spdlog::spdlog)
if(FLOTILLA_TESTS)
  flotilla_precompile(tests ${precompiled} <gmock/gmock.h>)
  target_link_libraries(flotilla_precompiled_tests PRIVATE
    spdlog::spdlog flotilla_test_flags GTest::gmock)
endif()
