# The API without gRPC, which the simulator links too.
file(GLOB api_sources CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR}
  metrics/request_metrics.cc v1/codec/*.cc v1/session/*.cc)
flotilla_library(flotilla_kvd_api
  SOURCES ${api_sources}
  DEPS flotilla_shard flotilla_proto)

find_library(FLOTILLA_MICROHTTPD microhttpd REQUIRED)

flotilla_sources(sources FOLDERS * v1/* EXCEPT ${api_sources} allocator.cc main.cc)
flotilla_library(flotilla_kvd_lib
  SOURCES ${sources}
  DEPS
    flotilla_kvd_api flotilla_raft_transport flotilla_grpc flotilla_grpc_reflection flotilla_storage
    flotilla_tls CLI11::CLI11 tomlplusplus::tomlplusplus prometheus-cpp::core ${FLOTILLA_MICROHTTPD})

target_compile_definitions(flotilla_kvd_lib PUBLIC FLOTILLA_VERSION="${PROJECT_VERSION}")

flotilla_binary(kvd SOURCES main.cc allocator.cc
  DEPS flotilla_kvd_lib flotilla_allocator absl::synchronization)
set_target_properties(kvd PROPERTIES FLOTILLA_ARCHIVES ON)
