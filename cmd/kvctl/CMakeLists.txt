find_package(nlohmann_json 3.9 REQUIRED)

flotilla_sources(sources FOLDERS * EXCEPT main.cc)
flotilla_library(flotilla_kvctl_lib
  SOURCES ${sources}
  BATCHES commands
  DEPS
    flotilla_client flotilla_base flotilla_archive flotilla_storage flotilla_health CLI11::CLI11
    PkgConfig::EDIT)
target_link_libraries(flotilla_kvctl_lib
  PRIVATE flotilla_etcd_proto flotilla_etcd_snapshot nlohmann_json::nlohmann_json)
target_compile_definitions(flotilla_kvctl_lib PRIVATE FLOTILLA_VERSION="${PROJECT_VERSION}")
flotilla_binary(kvctl SOURCES main.cc DEPS flotilla_kvctl_lib)
# Most of a short command's time goes to loading shared libraries.
set_target_properties(kvctl PROPERTIES FLOTILLA_ARCHIVES ON)
