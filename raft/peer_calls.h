// PeerCalls: requests from node to node, over the transport that consensus uses.
//
// Purpose: numbers requests, matches answers, gives up after a timeout, and hands what arrives to
// the method's handler. At most once: nothing is repeated here.
//
// Place in the picture: one per node, between the transport and everything that talks to other
// nodes outside of consensus (forwarding, snapshot transfer, administration).
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <unordered_map>

#include "base/clock.h"
#include "base/executor.h"
#include "base/function.h"
#include "base/status.h"
#include "raft/transport/call_translator.h"
#include "raft/transport/transport.h"

namespace flotilla::raft {

// Every method that nodes know; numbers are on the wire and stay. Those above 100 are sent from
// cluster version 3 on, and have Protocol Buffers bodies. Each of them replaces the method whose
// number is 100 less, which stays reserved (node/wire_v1/).
enum class PeerMethod : std::uint32_t {
  kForwardRequests = 101,  // one way: requests of clients for the leader
  kForwardAnswers = 102,   // one way: some of their answers
  kSnapshotOpen = 103,
  kSnapshotPart = 4,
  kAdmin = 105,      // membership, transfer, snapshot: see shard/admin/admin.h
  kTimestamps = 6,   // of the oracle
  kNodeStats = 108,  // one way: node/control/node_stats.h
  kWhoLeads = 7,     // a group, for a node that has no replica of it
  kGossip = 9,       // one way: shard/gossip/codec.h
  kWaits = 110,      // who waits for whom: shard/wire/wait_report.h
  kOpenTxns = 111,   // which of these go on: as above
  kReaders = 112,    // one way: shard/vacuum/readers.h
  kHurry = 13,       // one way: somebody waits for what this transaction has left (fixed64)
  kClose = 14,       // one way: a time, for some groups: shard/routing/close_codec.h
  kClosed = 15,      // one way: likewise
  // Of CallAddress(), from nodes that are no members:
  kHello = 116,    // forming: who is there
  kPropose = 117,  // forming: promise to join this cluster
  kFound = 118,    // forming: become a member of it
  kJoin = 119,     // an existing cluster: let me in
  // Of members again:
  kReplication = 120,  // a policy has changed: node/control/replication_watch.h
  kLostWrites = 121,   // what is kept of them: shard/lost_writes/lost_writes_calls.h
  kSurvey = 122,  // the load of all shards, of the directory's leader: node/control/node_stats.h
  kPlan = 23,     // the balancer's as text, of the same, if this node were drained (fixed64)
  // Unknown to release 0.1.0; the bodies are in flotilla/internal/node.proto. Of CallAddress():
  kIntroduce = 24,
  kVersions = 25,
  // One way, handled by shard/peers/peer_transport.h:
  kProbe = 26,
  kRelay = 27,
  // From cluster version 4 on; flotilla/internal/backup_calls.proto.
  kUploadChunk = 28,
  // From cluster version 5 on; flotilla/internal/verify_calls.proto.
  kVerify = 29,
  // Sent with CallAddress(), at any cluster version; flotilla/internal/recovery.proto.
  kRecovery = 30,
  // At any cluster version; flotilla/internal/inspection.proto.
  kInspect = 31,
  // One way, from cluster version 9 on; shard/routing/leader_announcer.h.
  kLeads = 32,
  // One way, from cluster version 11 on; shard/replica/hosting/oracle_host.h.
  kOracleHandover = 33,
  // From cluster version 13 on; shard/oracle/codec.h and flotilla/internal/lease_calls.proto.
  kIdleTimestamp = 34,
  kLeaseTimers = 35,
  // One way, at any cluster version; shard/vacuum/gc_coordinator.h.
  kAdvanceTime = 36,
};

class PeerCalls {
 public:
  // `strand` runs timeouts and nothing else; it outlives this object.
  // Calls are numbered from `first_id` on: at random, so that no answer to the process that ran
  // here before is taken for one of theirs.
  PeerCalls(Transport* transport, const Clock* clock, Strand* strand, std::uint64_t first_id = 1);
  ~PeerCalls();

  // The identity that messages carry. Before the first Send.
  void SetSelf(NodeId self);
  // Lets this node exchange calls with older releases; callers and handlers see only the current
  // forms. Call it before the first message is sent or received. `translator` outlives this object.
  void SetTranslator(const CallTranslator* translator) { translator_ = translator; }
  // Each call's timeout grows by twice the round trip to its peer. Set it before the first call.
  void SetRoundTrips(std::function<Duration(NodeId)> of) { round_trip_ = std::move(of); }
  Duration RoundTrip(NodeId to) const { return round_trip_ ? round_trip_(to) : Duration(0); }

  using Reply = UniqueFunction<void(Bytes body)>;
  // Runs on the transport's thread: it must hand over and return. One handler per method, set
  // before messages arrive. A one-way handler ignores `reply`.
  using Handler = std::function<void(NodeId from, std::uint64_t id, Bytes body, Reply reply)>;
  void Handle(PeerMethod method, Handler handler);

  struct Options {
    bool bulk = false;
  };
  // `done` gets the answer or DEADLINE_EXCEEDED, UNREACHABLE, UNIMPLEMENTED, NODE_STOPPING; on the
  // transport's thread or the strand. Any thread.
  void Call(NodeId to, PeerMethod method, Bytes body, Duration timeout, Options options,
            UniqueFunction<void(StatusOr<Bytes>)> done);

  // One way, with a number of the caller's choosing. Any thread.
  void Notify(NodeId to, PeerMethod method, std::uint64_t id, Bytes body);

  // From the transport's handler.
  void OnCall(NodeId from, raft::Call call);
  void OnUnreachable(NodeId node);

  // Fails what waits; later calls fail at once.
  void Stop();

 private:
  struct Waiting {
    NodeId to;
    std::uint32_t method = 0;            // as it was sent
    const LegacyForm* legacy = nullptr;  // null if it was sent in its current form
    MonoTime deadline;
    UniqueFunction<void(StatusOr<Bytes>)> done;
  };

  // With the lock held: the calls are looked at by then.
  void WatchUntil(MonoTime deadline);
  void ExpireDue(MonoTime watched_until);
  void Finish(std::uint64_t id, StatusOr<Bytes> answer);
  void OnUnimplemented(NodeId from, const raft::Call& call);
  // Makes `call` a request in the form that is to be sent now, and returns that if it is legacy.
  const LegacyForm* SetRequest(raft::Call& call, PeerMethod method, Bytes body) const;
  void Send(NodeId to, raft::Call call);

  Transport* const transport_;
  const Clock* const clock_;
  Strand* const strand_;
  NodeId self_;
  const CallTranslator* translator_ = nullptr;
  std::function<Duration(NodeId)> round_trip_;
  std::map<std::uint32_t, Handler> handlers_;  // fixed once messages arrive

  std::mutex mutex_;
  bool stopped_ = false;
  std::uint64_t next_id_;
  std::map<std::uint64_t, Waiting> waiting_;  // ordered: a stop fails them in one order
  MonoTime watched_until_ = MonoTime::max();  // one timer for all of them
  // Timers may outlive this object by a moment; they ask here first.
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace flotilla::raft
