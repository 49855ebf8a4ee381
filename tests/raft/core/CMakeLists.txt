flotilla_library(flotilla_raft_core_testing
  SOURCES cluster.cc describe.cc invariants.cc random_cluster.cc
  DEPS flotilla_raft_core)

flotilla_test(raft_core_test
  SOURCES
    bookkeeping_test.cc
    confused_peer_test.cc
    election_test.cc
    forcing_test.cc
    lease_promise_test.cc
    log_terms_test.cc
    joining_test.cc
    membership_test.cc
    paper_test.cc
    quiescence_test.cc
    read_index_test.cc
    replication_test.cc
    snapshot_test.cc
    transfer_test.cc
  DEPS flotilla_raft_core_testing)

flotilla_test(raft_core_random_test
  SOURCES random_cluster_test.cc random_lease_test.cc random_peer_test.cc
  DEPS flotilla_raft_core_testing)

flotilla_test(raft_core_transcript_test
  SOURCES transcript_test.cc
  DEPS flotilla_raft_core_testing)

flotilla_test(raft_core_explore_test
  SOURCES explore_test.cc
  DEPS flotilla_raft_core_testing)
