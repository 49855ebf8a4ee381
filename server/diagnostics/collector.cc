#include "server/diagnostics/collector.h"

#include <algorithm>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "node/inspector.h"
#include "server/diagnostics/doctor.h"
#include "server/diagnostics/history.h"
#include "server/diagnostics/snapshot.h"
#include "server/v1/codec/directory_codec.h"
#include "shard/wire/codec_parts.h"

namespace flotilla::diagnostics {
namespace {

constexpr Duration kInspectionTimeout = std::chrono::seconds(2);
constexpr Duration kOracleTimeout = std::chrono::seconds(1);
constexpr Duration kClusterTimeTolerance = std::chrono::seconds(1);
constexpr int kConcurrentRoundsMax = 32;

}  // namespace

struct Collector::Round {
  v1::DiagnoseRequest request;
  auth::Permit permit;
  Done done;
  std::shared_ptr<const DirectoryImage> image = nullptr;
  v1::ClusterSnapshot snapshot = {};
  // Their reports have moved into `snapshot`.
  std::vector<internal::InspectionResponse> responses = {};
  int in_flight = 0;

  void Add(internal::InspectionResponse response, v1::MemberSnapshot& member) {
    member.mutable_report()->Swap(response.mutable_report());
    responses.push_back(std::move(response));
  }
};

Collector::Collector(NodeReporter::World world)
    : clock_(world.clock),
      node_(world.node),
      strand_(world.executor->NewStrand("diagnostics")),
      reporter_(std::move(world), strand_.get()) {
  node_->inspector().Serve(
      [this](NodeId, std::uint64_t, const Bytes& body, raft::PeerCalls::Reply reply) {
        internal::InspectionRequest request;
        if (!ParseMessage(body.view(), request)) return;
        strand_->Post([this, request, reply = std::move(reply)]() mutable {
          reply(Bytes(reporter_.Report(request).SerializeAsString()));
        });
      });
}

void Collector::Diagnose(v1::DiagnoseRequest request, auth::Permit permit, Done done) {
  if (++rounds_ > kConcurrentRoundsMax) {
    --rounds_;
    return done(Error(Reason::kOverloaded,
                      "this node is collecting 32 snapshots already: retry, or ask another node"));
  }
  const auto round =
      std::make_shared<Round>(Round{std::move(request), std::move(permit), std::move(done)});
  strand_->Post([this, round] {
    const Status begun = Begin(round);
    if (begun.ok()) return;
    --rounds_;
    round->done(begun);
  });
}

Status Collector::Begin(const std::shared_ptr<Round>& round) {
  const NodeInfo info = node_->inspector().Summary();
  // Such a node reaches no peer, and would report them all as down.
  if (info.state == NodeState::kLeft)
    return Error(Reason::kNotReady, "this node was removed from its cluster: ask another node");
  if (info.state == NodeState::kStopping)
    return Error(Reason::kNodeStopping, "this node is stopping: ask another node");
  const std::set<NodeId> voters = node_->inspector().DirectoryVoters();
  if (!info.node || voters.empty()) {
    return Error(Reason::kNotReady,
                 "this node has not joined a cluster yet: start the other nodes, and check its "
                 "--join and --bootstrap-expect");
  }
  v1::ClusterSnapshot& snapshot = round->snapshot;
  snapshot.set_cluster_id(info.cluster.value());
  snapshot.set_cluster_version(info.cluster_version.value());
  snapshot.set_collector_id(info.node.value());
  snapshot.set_time_ms(clock_->WallNow() / std::chrono::milliseconds(1));
  FindClusterTime(round);
  for (const NodeId voter : voters) snapshot.add_directory_voters(voter.value());
  round->image = node_->DirectoryView();
  AddDirectory(*round->image, snapshot);

  internal::InspectionRequest request;
  request.set_with_shards(round->request.with_shards());
  request.set_history_seconds(round->request.history_seconds());
  const Bytes body(request.SerializeAsString());
  const std::shared_ptr<const gossip::GossipView> gossip = node_->GossipView();
  for (v1::MemberSnapshot& member : *snapshot.mutable_members()) {
    const NodeId id(member.node().node_id());
    member.mutable_node()->set_address(node_->AddressForClients(id, member.node().address()));
    if (const gossip::Member* const heard = gossip->Find(id)) {
      v1::NodeReport report;
      Encode(*heard, report);
      member.set_liveness(report.liveness());
    }
    if (id == info.node) {
      member.mutable_node()->set_address(info.address);
      round->Add(reporter_.Report(request), member);
    } else {
      Ask(round, body, &member);
    }
  }
  if (round->in_flight == 0) Finish(*round);
  return absl::OkStatus();
}

// Asking the oracle wakes an idle directory, so the estimate serves while the wall clock confirms
// it.
void Collector::FindClusterTime(const std::shared_ptr<Round>& round) {
  const std::chrono::microseconds estimate =
      std::max(node_->inspector().ClusterTime(), oracle_time_.Extrapolated());
  round->snapshot.set_cluster_time_ms(estimate / std::chrono::milliseconds(1));
  if (std::chrono::abs(clock_->WallNow() - estimate) < kClusterTimeTolerance) return;
  ++round->in_flight;
  const auto take = [this, round](const StatusOr<Timestamp>& now) {
    if (now.ok()) {
      oracle_time_.Note(*now);
      round->snapshot.set_cluster_time_ms(static_cast<std::int64_t>(MillisecondsOf(*now)));
    }
    if (--round->in_flight == 0) Finish(*round);
  };
  node_->TakeTimestamps(1, clock_->Now() + kOracleTimeout, [this, take](StatusOr<Timestamp> now) {
    strand_->Post(std::bind_front(take, std::move(now)));
  });
}

void Collector::Ask(const std::shared_ptr<Round>& round, const Bytes& body,
                    v1::MemberSnapshot* member) {
  ++round->in_flight;
  const auto take = [this, round, member, sent = clock_->WallNow()](const StatusOr<Bytes>& reply,
                                                                    Duration round_trip) {
    internal::InspectionResponse response;
    if (reply.ok() && ParseMessage(reply->view(), response)) {
      member->set_round_trip_seconds(InSeconds(round_trip));
      member->set_clock_offset_seconds(
          InSeconds(std::chrono::microseconds(response.wall_us()) - sent - round_trip / 2));
      round->Add(std::move(response), *member);
    } else {
      // Release 0.1.0 ignores a call that it does not know, so only gossip shows that it runs.
      const bool may_be_first_release =
          round->snapshot.cluster_version() == 1 && member->liveness() == v1::LIVENESS_ALIVE;
      member->set_older_release(ReasonOf(reply.status()) == Reason::kUnimplemented ||
                                may_be_first_release);
      member->set_error(reply.ok() ? "its report is malformed"
                                   : std::string(MessageOf(reply.status())));
    }
    if (--round->in_flight == 0) Finish(*round);
  };
  node_->inspector().Call(
      NodeId(member->node().node_id()), body, kInspectionTimeout,
      [this, take, sent = clock_->Now()](StatusOr<Bytes> reply) {
        strand_->Post(std::bind_front(take, std::move(reply), clock_->Now() - sent));
      });
}

void Collector::Finish(Round& round) {
  v1::ClusterSnapshot& snapshot = round.snapshot;
  std::vector<const internal::InspectionResponse*> nodes;
  nodes.reserve(round.responses.size());
  for (const internal::InspectionResponse& response : round.responses) nodes.push_back(&response);
  AddShardLoads(nodes, snapshot);
  SumUses(*round.image, snapshot);
  // Rights that the node cannot confirm may have been revoked.
  const bool hidden = round.request.hide_keys() || round.permit.standing().stale;
  HideKeys(hidden ? nullptr : &round.permit.rights(), *round.image, snapshot);

  v1::DiagnoseResponse response;
  for (v1::Finding& finding : Examine(snapshot, round.request))
    *response.add_findings() = std::move(finding);
  for (std::string& note : Notes(snapshot)) response.add_notes(std::move(note));
  response.set_tolerated_failures(ToleratedFailures(snapshot));
  *response.mutable_history() = MergeHistories(
      nodes, snapshot.time_ms(), std::chrono::seconds(round.request.history_seconds()));
  if (!round.request.with_shards()) snapshot.clear_shards();
  response.mutable_snapshot()->Swap(&snapshot);
  --rounds_;
  round.done(std::move(response));
}

}  // namespace flotilla::diagnostics
