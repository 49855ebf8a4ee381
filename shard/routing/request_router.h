// RequestRouter: the Gateway of a node. It admits requests, finds each one's group, and hands it to
// the local replica, forwards it to the leader's node, or parks it until a leader is known.
// README.md shows how its parts fit together.
//
// Any thread. Every request gets exactly one response, by its deadline. A request is sent again
// only if it certainly had no effect or is idempotent. No lock is held across two parts.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "raft/peer_calls.h"
#include "shard/api/gateway.h"
#include "shard/api/memory_gate.h"
#include "shard/directory/directory.h"
#include "shard/replica/hosting/replica_registry.h"
#include "shard/replica/replica.h"
#include "shard/request/pending_batch.h"
#include "shard/routing/admission_control.h"
#include "shard/routing/as_of_gate.h"
#include "shard/routing/batch_deadlines.h"
#include "shard/routing/closer.h"
#include "shard/routing/cross_shard_requests.h"
#include "shard/routing/forwarder.h"
#include "shard/routing/gathered_submits.h"
#include "shard/routing/leader_announcer.h"
#include "shard/routing/leader_cache.h"
#include "shard/routing/local_meters.h"
#include "shard/routing/request_pacer.h"
#include "shard/routing/retry_queue.h"

namespace flotilla {

class RequestRouter final : public Gateway, private Rerouter, private RetryQueue::Delegate {
 public:
  struct Options {
    // The id of the first forwarded message. It should be random, so that a late response to this
    // node's previous process is not taken for a response to this one.
    std::uint64_t first_forward = 1;
    std::size_t admitted_requests_max = 100'000;
    std::size_t admitted_bytes_max = 512 << 20;
    // How long a request waits for its group to have a leader.
    Duration no_leader_timeout = std::chrono::seconds(3);
    // How long a request waits for the directory after its first WRONG_SHARD. It is longer because
    // a merge freezes a shard before its keys move.
    Duration misplaced_timeout = std::chrono::seconds(10);
    // Names the unreachable voters of a group that has no quorum; otherwise returns an empty
    // string. Requests for such a group fail without waiting for no_leader_timeout. May be null.
    std::function<std::string(GroupId)> missing_quorum = nullptr;
    // For the large reads of other nodes. May be null.
    MemoryGate forwarded_reads = nullptr;
  };

  // Calls `done` once the copy of the directory has all that was committed before the call.
  using Refresh = std::function<void(MonoTime deadline, UniqueFunction<void(Status)> done)>;
  // `strand` runs timers and retries. All pointers outlive the router.
  RequestRouter(const Options& options, const Clock* clock, Strand* strand, raft::PeerCalls* calls,
                const Directory* directory, const ReplicaRegistry* replicas, Refresh refresh,
                TimestampSource* oracle);
  ~RequestRouter() override;

  // Must be called before the first request.
  void SetSpanningWrites(CrossShardRequests::SpanningWrites writes) {
    cross_shard_.SetSpanningWrites(std::move(writes));
  }
  void SetSelf(NodeId self) { self_.store(self.value()); }

  // Gateway
  void Submit(std::vector<GatewayRequest> requests, std::shared_ptr<AnswerSink> sink) override {
    submits_.Add(std::move(requests), std::move(sink));
  }
  NodeId self() const override { return NodeId(self_.load()); }
  KeyspaceMeters& meters() const override { return meters_; }
  Timestamp Newest() const override;
  Timestamp CompleteUpTo(GroupId group) const override;
  std::optional<kv::KeyspaceId> FindKeyspace(std::string_view name) const override;
  bool AwaitsReplacement(std::string_view name) const override;
  std::uint64_t FindRestoreJob(std::string_view name) const override;
  void RefreshKeyspaces(MonoTime deadline, UniqueFunction<void(Status)> done) override {
    refresh_(deadline, std::move(done));
  }

  // Submits parts of work that was admitted before. They do not count against the bounds, and
  // WRONG_SHARD is returned to the caller instead of being retried.
  void SubmitOnce(std::vector<GatewayRequest> requests, std::shared_ptr<AnswerSink> sink) {
    submits_once_.Add(std::move(requests), std::move(sink));
  }
  // Gets a new timestamp from the oracle. A read at it is admitted without another oracle request.
  void FreshTimestamp(MonoTime deadline, UniqueFunction<void(StatusOr<Timestamp>)> done) {
    as_of_gate_.Fresh(deadline, std::move(done));
  }
  // Admits reads at a timestamp that the caller has taken from the oracle itself.
  void NoteTimestamp(Timestamp issued) { as_of_gate_.Note(issued); }

  // Takes back requests that the local replica did not execute. `leader` may be zero.
  void OnMisrouted(GroupId group, NodeId leader, std::vector<Ticket> tickets);
  // The local replica has seen a change of leader. `leader` may be zero.
  void OnLeader(GroupId group, NodeId leader);
  void OnUnreachable(NodeId node);
  void OnReconnected(NodeId node) { forwarder_.OnReconnected(node); }
  void OnDirectoryChange() { retries_.Retry(); }
  // Sets the nodes that the transport can address. No other node is taken for a leader.
  void SetPeers(std::set<NodeId> peers);

  // Returns the local replica of a group. Returns null also for a replica that has no leader
  // because the group has moved to other nodes.
  std::shared_ptr<Replica> FindMember(GroupId group) const;
  // For a group without a local replica: returns its leader if known, or else one of its voters.
  NodeId SomeMember(GroupId group) { return leaders_.LeaderOrVoter(group); }
  void NoteLeader(GroupId group, NodeId leader) { leaders_.Update(group, leader); }

  // While the node is out of the cluster, new and parked requests are referred to other nodes.
  void SetLeft(bool left) { admission_.SetLeft(left); }
  // Refuses new requests, and waits for the forwarded writes that a client could not retry safely.
  // It and `done` run on the router's strand.
  void Drain(MonoTime deadline, Closure done);
  // Refuses new requests and responds to all that are in flight.
  void Stop();

  std::uint64_t open_requests() const { return admission_.requests_in_flight(); }

 private:
  // Rerouter
  void OnWrongShard(std::vector<Ticket> tickets) override;
  // RetryQueue::Delegate
  std::optional<RetryQueue::GroupState> Resolve(Ticket& ticket) override;
  void Route(std::vector<Ticket> tickets) override { Route(std::move(tickets), /*paced=*/false); }

  // The three ways in: Submit(), SubmitOnce() and other nodes.
  void Accept(std::vector<GatewayRequest> requests, std::shared_ptr<AnswerSink> sink);
  void AcceptOnce(std::vector<GatewayRequest> requests, std::shared_ptr<AnswerSink> sink);
  void AcceptForwarded(GroupId group, OracleAsker sender, std::vector<GatewayRequest> requests,
                       std::shared_ptr<AnswerSink> sink);
  // Takes out the reads whose timestamp may be in the future. They are admitted or refused once the
  // oracle has responded.
  void HoldFutureReads(std::vector<GatewayRequest>& requests,
                       const std::shared_ptr<AnswerSink>& sink);
  // Forwarded requests name their `group` and go to no other. Zero locates each request.
  void Admit(std::vector<GatewayRequest> requests, std::shared_ptr<AnswerSink> sink, GroupId group,
             OracleAsker sender = {});
  // Sets each ticket's group from the current directory. Returns those that have a single group;
  // the others fail or are served across shards.
  std::vector<Ticket> AssignGroups(std::vector<Ticket> tickets);
  // `paced`: they come from a RequestPacer, and do not wait there again.
  void Route(std::vector<Ticket> tickets, bool paced);
  RequestPacer NewPacer(const PacingRule& rule);
  void RouteTo(GroupId group, std::vector<Ticket> tickets, bool paced = false);
  // Gives the local replica the reads that need no leader. Returns the other requests.
  std::vector<Ticket> ReadLocally(const std::shared_ptr<Replica>& replica,
                                  std::vector<Ticket> tickets);
  // Takes the reads of ReadBy::kNearest that this follower can serve out of `tickets`.
  void ReadNearest(const std::shared_ptr<Replica>& follower, std::vector<Ticket>& tickets);
  // Has the leader close the timestamps of these reads, and then gives them to the local replica.
  void RequestSnapshotIndex(GroupId group, std::vector<Ticket> reads);
  void ForwardOrPark(GroupId group, NodeId leader, std::vector<Ticket> tickets);
  void OnAnnounced(NodeId leader, const std::vector<GroupId>& groups);
  bool IsOtherNode(NodeId node) const { return node && node != self(); }

  const Clock* const clock_;
  Strand* const strand_;
  const Directory* const directory_;
  const ReplicaRegistry* const replicas_;
  const Refresh refresh_;
  std::atomic<std::uint64_t> self_{0};

  mutable LocalMeters meters_{directory_, clock_};
  AdmissionControl admission_;
  AsOfGate as_of_gate_;
  Closer closer_;
  CrossShardRequests cross_shard_;
  BatchDeadlines deadlines_;
  GatheredSubmits submits_;
  GatheredSubmits submits_once_;
  // The parts that hold tickets come last: releasing a ticket may call into the parts above.
  LeaderCache leaders_;
  RetryQueue retries_;
  Forwarder forwarder_;
  LeaderAnnouncer announcer_;
  std::array<RequestPacer, 3> pacers_;
};

}  // namespace flotilla
