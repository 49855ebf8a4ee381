flotilla_test(kvd_api_test
  SOURCES decode_test.cc directory_codec_test.cc encode_test.cc execution_test.cc page_token_test.cc
          pipeline_session_test.cc scan_token_test.cc transact_session_test.cc
  DEPS flotilla_kvd_api
  LABELS unit)
get_target_property(api_sources kvd_api_test SOURCES)
flotilla_sources(sources EXCEPT ${api_sources})
flotilla_test(kvd_parts_test
  SOURCES ${sources}
  DEPS flotilla_kvd_lib flotilla_client
  LABELS unit)
