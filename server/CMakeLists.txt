find_library(FLOTILLA_CRYPT crypt REQUIRED)

# The API without gRPC, which the simulator links too.
file(GLOB api_sources CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR}
  auth/*.cc memory/*.cc metrics/request_metrics.cc v1/codec/*.cc v1/session/*.cc)
flotilla_library(flotilla_kvd_api PRECOMPILED node
  SOURCES ${api_sources}
  BATCHES "auth memory metrics"
  DEPS flotilla_node flotilla_proto OpenSSL::Crypto ${FLOTILLA_CRYPT})
find_package(nlohmann_json 3.9 REQUIRED)
target_link_libraries(flotilla_kvd_api PRIVATE nlohmann_json::nlohmann_json)

file(GLOB etcd_sources CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} etcd/api/*.cc)
flotilla_library(flotilla_etcd_api PRECOMPILED node SOURCES ${etcd_sources}
  DEPS flotilla_kvd_api flotilla_etcd_proto flotilla_etcd_snapshot)

find_library(FLOTILLA_MICROHTTPD microhttpd REQUIRED)
find_library(FLOTILLA_NGHTTP2 nghttp2 REQUIRED)
find_library(FLOTILLA_YAML yaml-cpp REQUIRED)

add_subdirectory(console)
add_subdirectory(health)

find_package(ZLIB REQUIRED)
flotilla_sources(sources FOLDERS * v1/* etcd/net EXCEPT ${api_sources} health/shortages.cc)
flotilla_library(flotilla_kvd_lib PRECOMPILED node
  SOURCES ${sources}
  BATCHES config v1/grpc "http2 net incoming" "console diagnostics"
  DEPS
    flotilla_kvd_api flotilla_raft_transport flotilla_grpc flotilla_grpc_reflection flotilla_storage
    flotilla_tls CLI11::CLI11 tomlplusplus::tomlplusplus prometheus-cpp::core ${FLOTILLA_MICROHTTPD}
    ZLIB::ZLIB OpenSSL::SSL ${FLOTILLA_NGHTTP2} ${FLOTILLA_YAML}
    flotilla_console_assets flotilla_etcd_api flotilla_health
    nlohmann_json::nlohmann_json)

target_compile_definitions(flotilla_kvd_lib PUBLIC FLOTILLA_VERSION="${PROJECT_VERSION}")
