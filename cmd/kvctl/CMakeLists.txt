flotilla_sources(sources FOLDERS * EXCEPT main.cc)
flotilla_library(flotilla_kvctl_lib
  SOURCES ${sources}
  DEPS flotilla_client flotilla_base CLI11::CLI11 PkgConfig::EDIT)
target_compile_definitions(flotilla_kvctl_lib PRIVATE FLOTILLA_VERSION="${PROJECT_VERSION}")
flotilla_binary(kvctl SOURCES main.cc DEPS flotilla_kvctl_lib)
