flotilla_test(raft_transport_codec_test
  SOURCES codec_test.cc
  DEPS flotilla_raft_transport_codec
  LABELS unit)
flotilla_test(raft_transport_test
  SOURCES direct_test.cc grpc_transport_test.cc strangers_test.cc stop_test.cc transport_node.cc
  DEPS flotilla_raft_transport
  LABELS unit)
