flotilla_sources(sources)
flotilla_library(flotilla_etcd_snapshot
  SOURCES ${sources}
  DEPS flotilla_core flotilla_etcd_proto OpenSSL::Crypto)
