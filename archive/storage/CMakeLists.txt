flotilla_sources(sources)
flotilla_library(flotilla_storage
  SOURCES ${sources}
  DEPS flotilla_base CURL::libcurl OpenSSL::Crypto pugixml::pugixml)
