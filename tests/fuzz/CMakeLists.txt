# Fuzz targets; README.md says how to run them and how to write one.
#
#   flotilla_fuzz(NAME DEPS ...)   NAME.cc, with corpus/NAME
#
# With FLOTILLA_FUZZ a target fuzzes, for the test for a few seconds; otherwise it takes its corpus.

function(flotilla_fuzz name)
  cmake_parse_arguments(PARSE_ARGV 1 arg "" "" "DEPS")
  set(target fuzz_${name})
  set(corpus ${CMAKE_CURRENT_SOURCE_DIR}/corpus/${name})
  add_executable(${target} ${name}.cc)
  if(FLOTILLA_FUZZ)
    set(kinds node product)
  else()
    # Replaying a corpus is quicker than optimizing its target.
    set(kinds node_tests tests)
    target_link_libraries(${target} PRIVATE flotilla_test_flags GTest::gmock)
  endif()
  if(NOT arg_DEPS MATCHES "lone_node|kvd_")
    list(POP_FRONT kinds)
  endif()
  flotilla_use_precompiled(${target} ${kinds})
  target_link_libraries(${target} PRIVATE flotilla_flags ${arg_DEPS})
  set_target_properties(${target} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/tests)
  if(FLOTILLA_FUZZ)
    target_sources(${target} PRIVATE libfuzzer_main.cc)
    target_link_options(${target} PRIVATE -fsanitize=fuzzer)
    add_test(NAME ${target} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/run.sh $<TARGET_FILE:${target}> 5)
  else()
    target_link_libraries(${target} PRIVATE flotilla_corpus_main)
    add_test(NAME ${target} COMMAND ${target} ${corpus})
  endif()
  set_tests_properties(${target} PROPERTIES LABELS fuzz TIMEOUT 300)
endfunction()

if(NOT FLOTILLA_FUZZ)
  flotilla_library(flotilla_corpus_main SOURCES corpus_main.cc DEPS flotilla_core)
endif()

# One log, and one whole node, on a simulated disk.
flotilla_library(flotilla_lone_node PRECOMPILED node
  SOURCES lone_log.cc lone_node.cc
  DEPS flotilla_node flotilla_sim_executor flotilla_sim_fs)

flotilla_fuzz(key_codec DEPS flotilla_kv)
flotilla_fuzz(command DEPS flotilla_kv)
flotilla_fuzz(store_apply DEPS flotilla_kv flotilla_sim_fs)
flotilla_fuzz(log_record DEPS flotilla_raft_log)
flotilla_fuzz(log_recovery DEPS flotilla_lone_node)
flotilla_fuzz(peer_batch DEPS flotilla_raft_transport_codec)
flotilla_fuzz(snapshot_wire DEPS flotilla_raft)
flotilla_fuzz(shard_codec DEPS flotilla_node)
flotilla_fuzz(gossip DEPS flotilla_gossip)
flotilla_fuzz(peer_calls DEPS flotilla_lone_node flotilla_raft_transport_codec)
flotilla_fuzz(api_request DEPS flotilla_kvd_api)
flotilla_fuzz(pipeline DEPS flotilla_kvd_api flotilla_lone_node)
flotilla_fuzz(transact DEPS flotilla_kvd_api flotilla_lone_node)
flotilla_fuzz(watch DEPS flotilla_kvd_api flotilla_lone_node)
flotilla_fuzz(config DEPS flotilla_kvd_lib)
flotilla_fuzz(backup_manifest DEPS flotilla_archive)
flotilla_fuzz(backup_chunk DEPS flotilla_archive)
flotilla_fuzz(import_rows DEPS flotilla_kvctl_lib)
flotilla_fuzz(access_row DEPS flotilla_node)
flotilla_fuzz(authorization DEPS flotilla_kvd_api)
flotilla_fuzz(token DEPS flotilla_kvd_api)
flotilla_fuzz(etcd_api DEPS flotilla_etcd_api flotilla_lone_node)
flotilla_fuzz(etcd_json DEPS flotilla_kvd_lib)
flotilla_fuzz(etcd_snapshot DEPS flotilla_etcd_snapshot)
flotilla_fuzz(direct_transport DEPS flotilla_raft_transport)
