flotilla_library(flotilla_kvd_api
  SOURCES decode_parts.cc decode_requests.cc directory_codec.cc encode_answers.cc execution.cc
          explain.cc keyspace_names.cc one_write.cc page_token.cc pipeline_session.cc
          replication_codec.cc request_metrics.cc scan_token.cc transact_session.cc
          transact_steps.cc txn_codec.cc vacuum_codec.cc
  DEPS flotilla_shard flotilla_proto)

find_library(FLOTILLA_MICROHTTPD microhttpd REQUIRED)

get_target_property(api_sources flotilla_kvd_api SOURCES)
flotilla_sources(sources EXCEPT ${api_sources} allocator.cc main.cc)
flotilla_library(flotilla_kvd_lib
  SOURCES ${sources}
  DEPS
    flotilla_kvd_api flotilla_raft_transport flotilla_grpc flotilla_grpc_reflection
    CLI11::CLI11 tomlplusplus::tomlplusplus prometheus-cpp::core ${FLOTILLA_MICROHTTPD})

target_compile_definitions(flotilla_kvd_lib PUBLIC FLOTILLA_VERSION="${PROJECT_VERSION}")

flotilla_binary(kvd SOURCES main.cc allocator.cc
  DEPS flotilla_kvd_lib flotilla_allocator absl::synchronization)
set_target_properties(kvd PROPERTIES FLOTILLA_ARCHIVES ON)
