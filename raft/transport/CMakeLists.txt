flotilla_library(flotilla_raft_transport_codec
  SOURCES codec.cc
  DEPS flotilla_base flotilla_proto flotilla_raft_core)

flotilla_sources(sources FOLDERS direct EXCEPT codec.cc)
flotilla_library(flotilla_raft_transport
  SOURCES ${sources}
  DEPS flotilla_raft_transport_codec flotilla_grpc flotilla_grpc_threads OpenSSL::SSL)
