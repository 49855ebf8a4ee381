find_package(nlohmann_json 3.9 REQUIRED)
flotilla_sources(sources)
flotilla_library(flotilla_storage
  SOURCES ${sources}
  DEPS flotilla_base CURL::libcurl OpenSSL::Crypto pugixml::pugixml)
target_link_libraries(flotilla_storage PRIVATE nlohmann_json::nlohmann_json)
