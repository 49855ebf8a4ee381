flotilla_sources(api_sources FOLDERS v1/codec v1/session)
flotilla_test(kvd_api_test PRECOMPILED node_tests
  SOURCES ${api_sources}
  DEPS flotilla_kvd_api
  LABELS unit)
flotilla_sources(auth_sources FOLDERS auth)
find_package(nlohmann_json 3.9 REQUIRED)
flotilla_test(kvd_auth_test PRECOMPILED node_tests
  SOURCES ${auth_sources}
  DEPS flotilla_kvd_api flotilla_sim_executor nlohmann_json::nlohmann_json
  LABELS unit)
flotilla_sources(sources FOLDERS * v1/* EXCEPT ${api_sources} ${auth_sources})
flotilla_test(kvd_parts_test PRECOMPILED node_tests
  SOURCES ${sources}
  DEPS flotilla_kvd_lib flotilla_client
  LABELS unit)
