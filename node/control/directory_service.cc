#include "node/control/directory_service.h"

#include <fmt/ranges.h>
#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <chrono>
#include <optional>
#include <utility>
#include <variant>
#include <vector>

#include "base/timestamp.h"
#include "node/control/cluster_watch.h"
#include "node/control/replica_capacity.h"
#include "shard/directory/job_edits.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

constexpr Duration kDecommissionPollPeriod = std::chrono::milliseconds(20);
// Gossip needs this long to hear of a node that has just started, or to clear a false suspicion.
constexpr Duration kVoterWaitMax = std::chrono::seconds(2);
constexpr Duration kVoterProbeTimeout = std::chrono::milliseconds(500);

// The shards whose replication policy the call sets, if any.
std::optional<ReplicationConcern> ConcernOf(const DirectoryCall& call,
                                            const DirectoryImage& image) {
  if (const auto* own = std::get_if<SetReplicationCall>(&call)) {
    return ReplicationConcern{.group = own->group};
  }
  // It covers no shard, so each node only confirms that it has the change.
  const auto* alter = std::get_if<AlterKeyspaceCall>(&call);
  if (std::holds_alternative<ChangeAccessCall>(call) ||
      std::holds_alternative<ChangeTenantCall>(call) ||
      (alter != nullptr && alter->quota && !alter->replication)) {
    return ReplicationConcern{.group = kDirectoryGroup};
  }
  if (alter == nullptr || !alter->replication) return std::nullopt;
  const KeyspaceDescriptor* keyspace = image.FindKeyspace(alter->name);
  if (keyspace == nullptr) return std::nullopt;
  return ReplicationConcern{.keyspace = keyspace->id, .group = {}};
}

// Revisions and the times of a keyspace follow the oracle, which may differ from this node's clock.
bool NeedsTimestamp(const DirectoryCall& call) {
  const auto* const create = std::get_if<CreateKeyspaceCall>(&call);
  const auto* const alter = std::get_if<AlterKeyspaceCall>(&call);
  const auto* const drop = std::get_if<DropKeyspaceCall>(&call);
  return create != nullptr || (drop != nullptr && drop->retain) ||
         (alter != nullptr && alter->compact_to) || std::holds_alternative<ChangeTenantCall>(call);
}

Status StillDrainingError(NodeId node, const JobRecord* job) {
  return Error(
      Reason::kOutcomeUnknown,
      fmt::format("node {} is still being drained and will then leave the cluster ({}): see `kvctl "
                  "job list`, and `kvctl node drain {} --dry-run` for what remains",
                  node.value(), job == nullptr ? "the node has no replicas left" : job->step,
                  node.value()));
}

}  // namespace

std::set<NodeId> AbsentNodes(const DirectoryImage& image, const gossip::GossipView& gossip,
                             NodeId self, std::uint64_t now_ms) {
  constexpr std::uint64_t kHearsAllWithinMs =
      std::chrono::duration_cast<std::chrono::milliseconds>(ClusterWatch::kDeadAfter).count();
  const gossip::Member* own = gossip.Find(self);
  // A gossip incarnation is the time at which the node started.
  const bool knows_all =
      own != nullptr && now_ms > own->standing.incarnation.value() + kHearsAllWithinMs;
  std::set<NodeId> absent;
  for (const auto& [id, node] : image.nodes()) {
    const gossip::Member* member = gossip.Find(id);
    if (member != nullptr ? !member->standing.present() : knows_all) absent.insert(id);
  }
  return absent;
}

Task<> DirectoryCallService::Execute(DirectoryCall call, MonoTime deadline,
                                     UniqueFunction<void(DirectoryAnswer)> done) {
  if (const auto* plan = std::get_if<PlanCall>(&call)) {
    world_.control_plane->Plan(*plan, deadline, std::move(done));
    co_return;
  }
  if (std::holds_alternative<SurveyCall>(call)) {
    world_.control_plane->Survey(deadline, std::move(done));
    co_return;
  }
  if (const auto* set = std::get_if<SetNodeRoleCall>(&call);
      set != nullptr && set->role == NodeRole::kDecommissioned) {
    const Status safe = co_await AwaitQuorumWithout(set->node, deadline);
    if (!safe.ok()) {
      DirectoryAnswer refusal;
      refusal.status = safe;
      done(std::move(refusal));
      co_return;
    }
  }
  StatusOr<Timestamp> present = Timestamp();
  if (NeedsTimestamp(call)) {
    present =
        co_await AwaitCallback<StatusOr<Timestamp>>([&](Completion<StatusOr<Timestamp>> taken) {
          world_.timestamps->Take(1, deadline, std::move(taken));
        });
  }
  DirectoryAnswer answer;
  DirectoryEditor::Change change = [&](const DirectoryImage& image) {
    return present.ok() ? PlanEdit(call, image, answer, *present) : present.status();
  };
  const StatusOr<Timestamp> edited = co_await world_.editor->Edit(std::move(change), deadline);
  answer.status = edited.status();
  if (edited.ok()) {
    answer.version = *edited;
    const std::optional<ReplicationConcern> concern = ConcernOf(call, *world_.directory->image());
    // It waits even if nothing changed, because an earlier caller may have given up waiting.
    if (concern) {
      answer.unsettled = co_await world_.replication->Settle(*concern, *edited, deadline);
    }
  }
  done(std::move(answer));
}

StatusOr<DirectoryEdit> DirectoryCallService::PlanEdit(const DirectoryCall& call,
                                                       const DirectoryImage& image,
                                                       DirectoryAnswer& answer,
                                                       Timestamp present) const {
  const auto now = world_.clock->WallNow();
  const std::shared_ptr<const gossip::GossipView> gossip = world_.gossip->View();
  const std::set<NodeId> absent =
      AbsentNodes(image, *gossip, world_.identity->node(), MillisecondsOf(now));
  ASSIGN_OR_RETURN(DirectoryEdit edit,
                   EditFor(call, image, present ? present : TimestampAt(now), answer, absent));
  // A node that has published no limit is assumed to be like this one.
  const auto limit_of = [&](NodeId node) {
    const std::uint32_t published = PublishedReplicasMax(gossip->Find(node));
    return published != 0 ? published : replicas_max_;
  };
  RETURN_IF_ERROR(CheckReplicaCapacity(image, edit, limit_of));
  return edit;
}

Task<AdminResult> DirectoryCallService::AskRegistry(AdminVerb verb, NodeId node,
                                                    MonoTime deadline) {
  AdminResult result = co_await AwaitCallback<AdminResult>([&](Completion<AdminResult> done) {
    world_.admin->Execute(AdminRequestFor(verb, kDirectoryGroup, node), deadline, std::move(done));
  });
  co_return result;
}

Task<Status> DirectoryCallService::CheckQuorumWithout(NodeId node, MonoTime deadline) {
  const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
  const NodeRecord* known = image->Find(node);
  const bool has_begun = known != nullptr && known->role == NodeRole::kDecommissioned;
  std::set<NodeId> voters = world_.control_plane->CommittedVoters();
  if (has_begun || voters.erase(node) == 0) co_return absl::OkStatus();
  const std::shared_ptr<const gossip::GossipView> gossip = world_.gossip->View();
  std::vector<std::uint64_t> down;
  std::size_t up = 0;
  for (const NodeId voter : voters) {
    const gossip::Member* member = gossip->Find(voter);
    bool responds = member != nullptr && member->standing.state == gossip::MemberState::kAlive;
    // Gossip takes seconds to notice a crash.
    if (responds) {
      const MonoTime until = std::min(deadline, world_.clock->Now() + kVoterProbeTimeout);
      const AdminResult probed = co_await AskRegistry(AdminVerb::kInspect, voter, until);
      responds = probed.status.ok();
    }
    if (!responds) {
      down.push_back(voter.value());
    } else if (2 * ++up > voters.size()) {
      co_return absl::OkStatus();
    }
  }
  if (voters.empty()) co_return absl::OkStatus();
  co_return Error(
      Reason::kMembershipRefused,
      fmt::format("node {} is needed for a quorum while n{} {} down: start or remove {} "
                  "first",
                  node.value(), fmt::join(down, ", n"), down.size() == 1 ? "is" : "are",
                  down.size() == 1 ? "that node" : "those nodes"),
      {{kDownVotersKey, fmt::to_string(fmt::join(down, ","))}});
}

Task<Status> DirectoryCallService::AwaitQuorumWithout(NodeId node, MonoTime deadline) {
  const MonoTime now = world_.clock->Now();
  const MonoTime end = now + std::min<Duration>(kVoterWaitMax, (deadline - now) / 2);
  for (;;) {
    const Status safe = co_await CheckQuorumWithout(node, deadline);
    if (safe.ok() || world_.clock->Now() >= end) co_return safe;
    const bool running = co_await SleepFor(kDecommissionPollPeriod);
    if (!running) co_return StoppingError();
  }
}

Task<Status> DirectoryCallService::BeginDecommission(NodeId node, MonoTime deadline) {
  for (;;) {
    DirectoryEditor::Change change = [&](const DirectoryImage& image) {
      return BeginRemoval(image, world_.control_plane->CommittedMembers(), node, "by hand",
                          TimestampAt(world_.clock->WallNow()));
    };
    const StatusOr<Timestamp> begun = co_await world_.editor->Edit(std::move(change), deadline);
    if (ReasonOf(begun.status()) != Reason::kNodeNotFound) co_return begun.status();
    const AdminResult listed = co_await AskRegistry(AdminVerb::kListMembers, {}, deadline);
    if (!listed.status.ok()) co_return listed.status;
    if (!std::ranges::contains(listed.members, node, &MemberInfo::node)) co_return begun.status();
    // This node has not applied the admission yet.
    if (world_.clock->Now() + kDecommissionPollPeriod >= deadline) {
      co_return Error(Reason::kDeadlineExceeded,
                      fmt::format("node {} is still joining the cluster: try again", node.value()));
    }
    const bool running = co_await SleepFor(kDecommissionPollPeriod);
    if (!running) co_return StoppingError();
  }
}

Task<Status> DirectoryCallService::Decommission(NodeId node, MonoTime deadline) {
  const Status safe = co_await AwaitQuorumWithout(node, deadline);
  if (!safe.ok()) co_return safe;
  const Status begun = co_await BeginDecommission(node, deadline);
  if (ReasonOf(begun) == Reason::kNodeNotFound) {
    // The registry tells a node that was removed earlier from one that never existed.
    AdminResult removed = co_await AskRegistry(AdminVerb::kRemove, node, deadline);
    co_return std::move(removed.status);
  }
  if (!begun.ok()) co_return begun;
  for (;;) {
    const bool is_member = world_.addresses->MemberIds().contains(node);
    // A removed node gets no more entries of the directory, and may learn it from its peers only.
    if (node == world_.identity->node() && (!is_member || world_.addresses->has_left())) {
      co_return absl::OkStatus();
    }
    const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
    const JobRecord* job = DrainOf(*image, node);
    // Listings show the node until its job has ended, which takes one more write.
    if (!is_member && job == nullptr) co_return absl::OkStatus();
    const NodeRecord* known = image->Find(node);
    const bool leaves = known != nullptr && known->role == NodeRole::kDecommissioned;
    if (job == nullptr && !leaves) {
      co_return Error(
          Reason::kCancelled,
          fmt::format("node {} remains a member: its removal was cancelled", node.value()));
    }
    if (world_.clock->Now() + kDecommissionPollPeriod >= deadline) {
      co_return is_member ? StillDrainingError(node, job) : absl::OkStatus();
    }
    const bool running = co_await SleepFor(kDecommissionPollPeriod);
    if (!running) co_return StoppingError();
  }
}

}  // namespace flotilla
