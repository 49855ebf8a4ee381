#include "shard/replica/hosting/replica_provisioner.h"

#include <algorithm>
#include <utility>

#include "base/planted.h"
#include "shard/bootstrap/founding.h"
#include "shard/peers/bootstrapper.h"

namespace flotilla {
namespace {

constexpr Duration kOpenBackOff = std::chrono::seconds(1);
// An attempt that fails has briefly taken descriptors from the open replicas.
constexpr Duration kDeferredRetryPause = std::chrono::seconds(30);
// A child of a split campaigns in rounds until it has a leader. The first rounds are reserved for
// the chosen node.
constexpr int kChildRoundsMax = 50;
constexpr int kChildRoundsReserved = 5;
constexpr Duration kChildRoundPause = std::chrono::milliseconds(20);

bool RangeOverlapsShard(const kv::ShardRange& range, const ShardDescriptor& shard) {
  return range.start < shard.end && (range.end.empty() || shard.start < range.end);
}

// Whether `group`, whose replica has no state yet, might split `shard` off. `known` is the group's
// descriptor, or null if the directory has none.
bool MaySplitOff(GroupId group, const ShardDescriptor* known, const ShardDescriptor& shard) {
  return group < shard.group && (known == nullptr || known->keyspace == shard.keyspace);
}

bool IsResourceShortage(const Status& status) {
  return ReasonOf(status) == Reason::kDiskFull || ReasonOf(status) == Reason::kOverloaded;
}

// Spares a new group the election timeout.
void CampaignNow(const std::shared_ptr<Replica>& replica) {
  replica->group().Post([replica] { replica->group().Campaign(); });
}

}  // namespace

NodeId ChooseFirstLeader(const std::set<NodeId>& voters, NodeId from, std::uint64_t places) {
  auto first = voters.find(from);
  if (first == voters.end()) return NodeId();
  for (places %= voters.size(); places > 0; --places) {
    if (++first == voters.end()) first = voters.begin();
  }
  return *first;
}

ReplicaProvisioner::ReplicaProvisioner(Duration election_timeout, World world)
    : election_timeout_(election_timeout), world_(std::move(world)) {
  for (std::size_t i = 0; i < ReplicaOpener::kParallelism; ++i) {
    founders_.push_back(world_.executor->NewBlockingStrand("open"));
  }
}

Status ReplicaProvisioner::Recover(raft::LogRecovery recovery) {
  RETURN_IF_ERROR(world_.data->RemoveLeavings());
  ASSIGN_OR_RETURN(const std::vector<GroupId> on_disk, world_.data->ListGroups());
  for (const GroupId group : on_disk) recovery.groups.try_emplace(group);
  if (!Planted(Plant::kFoundedAnew)) {
    for (const auto& [group, logged] : recovery.groups) world_.claims->NoteHosted(group);
  }
  // The log keeps the vote of a group that was removed from this node.
  std::erase_if(recovery.groups, [&](const auto& one) {
    return one.second.only_hard_state() && !std::ranges::contains(on_disk, one.first);
  });
  RETURN_IF_ERROR(world_.opener->OpenAll(recovery.groups, deferred_));
  const Identity identity = world_.identity->Get();
  world_.logger->info(
      "node {} of cluster {:016x}: recovered {} groups and {} MiB of log (scanned {} MiB of "
      "preallocated log files); truncated {} bytes of torn writes",
      identity.node.value(), identity.cluster.value(), recovery.groups.size(), recovery.bytes >> 20,
      recovery.bytes_read >> 20, recovery.torn_bytes);
  return absl::OkStatus();
}

void ReplicaProvisioner::RetryPending() {
  OpenDeferred();
  FoundNewShards();
  // No message may ever arrive for these, for example if this node has the only replica.
  if (world_.lifecycle->stopping()) return;
  for (const auto& [child, parent] : world_.claims->PendingChildren()) OpenChild(parent, child);
}

void ReplicaProvisioner::FoundNewShards() {
  const NodeId self = world_.identity->node();
  if (!self || world_.lifecycle->stopping()) return;
  const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
  if (!world_.claims->BeginSearch(image)) return;
  for (const auto& [group, shard] : image->shards()) {
    if (shard.epoch == kFoundedEpoch && shard.voters.contains(self)) Found(shard);
  }
}

void ReplicaProvisioner::Found(const ShardDescriptor& shard) {
  const GroupId group = shard.group;
  if (!world_.claims->ClaimToFound(group)) return;
  const FoundedGroup founded = FoundGroup(shard);
  const NodeId leader = ChooseFirstLeader(shard.voters, *shard.voters.begin(), group.value());
  const auto open = [this, group, founded, leader] {
    FinishOpening(group, world_.opener->OpenIfRoom(group, AsRecovered(founded)));
    if (leader != world_.identity->node()) return;
    if (const auto replica = world_.replicas->Find(group)) CampaignNow(replica);
  };
  const Status queued =
      world_.log->Append(FirstLogWrite(founded), [this, group, open](const Status& logged) {
        // A failed log write ends the node.
        if (logged.ok()) founders_[group.value() % founders_.size()]->Post(open);
      });
  if (!queued.ok()) FinishOpening(group, queued);
}

void ReplicaProvisioner::OnMessageForUnknownGroup(GroupId group) {
  if (!world_.identity->member() || world_.lifecycle->stopping()) return;
  if (!world_.claims->ClaimForMessage(group)) return;
  world_.control->Post([this, group] {
    if (!MayCreateEmpty(group) || world_.replicas->Contains(group)) {
      world_.claims->Release(group);
      return;
    }
    world_.claims->NoteHosted(group);
    world_.disk->Post([this, group] { OpenWithoutEntries(group); });
  });
}

// Either this node was added to the group, or the group is the child of a split that the local
// parent has not applied yet. In the second case the replica must come from the parent.
bool ReplicaProvisioner::MayCreateEmpty(GroupId group) const {
  if (group == kDirectoryGroup) return true;
  if (!deferred_.empty()) return false;
  const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
  const ShardDescriptor* shard = image->Find(group);
  if (shard == nullptr) return false;
  const NodeId self = world_.identity->node();
  const bool moving_here = std::ranges::any_of(image->jobs(), [&](const auto& one) {
    const JobRecord& job = one.second;
    return job.group == group && job.to == self && job.kind == JobKind::kMove;
  });
  if (!moving_here && !shard->Has(self)) return false;
  if (Planted(Plant::kChildOfNothing)) return true;
  return std::ranges::none_of(world_.replicas->All(), [&](const auto& replica) {
    const GroupId other = replica->id();
    if (other == kDirectoryGroup) return false;
    const kv::ShardRange range = replica->store().range();
    if (!range.start.empty()) return RangeOverlapsShard(range, *shard);
    // The other replica has no state yet, which must not hold up unrelated groups. A child of it
    // would have had this node as a member from the start, so no move would bring it here.
    return !moving_here && MaySplitOff(other, image->Find(other), *shard);
  });
}

void ReplicaProvisioner::OpenChild(GroupId parent, GroupId child) {
  if (deferred_.Contains(child)) return;  // The split is being applied again after a restart.
  if (!world_.claims->ClaimSplitChild(parent, child)) return;
  world_.disk->Post([this, parent, child] {
    OpenWithoutEntries(child);
    world_.control->Post([this, parent, child] {
      ElectChildLeader(parent, child, /*round=*/0);
      world_.on_child_opened();
    });
  });
}

// Prefers another node than the parent's leader, so that two nodes share the load, and falls back
// to the parent's leader. The other nodes may open the child somewhat later.
void ReplicaProvisioner::ElectChildLeader(GroupId parent, GroupId child, int round) {
  const std::shared_ptr<Replica> replica = world_.replicas->Find(child);
  const std::shared_ptr<Replica> origin = world_.replicas->Find(parent);
  if (!replica || replica->leader() || !origin || round == kChildRoundsMax) return;
  const std::set<NodeId> voters = replica->store().mark().configuration.voters;
  const std::uint64_t others = std::max<std::uint64_t>(voters.size(), 2) - 1;
  const NodeId chosen = ChooseFirstLeader(voters, origin->leader(), 1 + child.value() % others);
  if (chosen == world_.identity->node() || (origin->leads() && round >= kChildRoundsReserved)) {
    CampaignNow(replica);
  }
  world_.control->After(kChildRoundPause, [this, parent, child, round] {
    if (!world_.lifecycle->stopping()) ElectChildLeader(parent, child, round + 1);
  });
}

// Opens the deferred groups one by one while there is room. If there is none, delays all other
// attempts too.
void ReplicaProvisioner::OpenDeferred() {
  if (world_.lifecycle->stopping() || (deferred_.empty() && !world_.claims->HasUnopened())) return;
  if (!world_.opener->HasRoom()) {
    world_.claims->BackOff(kOpenBackOff + election_timeout_ * 2);
    return;
  }
  auto next = deferred_.BeginAttempt(world_.clock->Now());
  if (!next) return;
  world_.disk->Post([this, group = next->first, logged = std::move(next->second)] {
    const Status opened = world_.opener->Open(group, logged);
    if (opened.ok()) {
      deferred_.Remove(group);
      if (deferred_.empty()) world_.logger->info("all replicas are open now");
    } else if (IsResourceShortage(opened)) {
      world_.logger->error("group {} still cannot be opened: {}", group.value(), MessageOf(opened));
    } else if (!world_.lifecycle->stopping()) {
      world_.lifecycle->Fatal(AnnotateWithGroup(opened, group));
    }
    deferred_.EndAttempt(world_.clock->Now() + (opened.ok() ? Duration(0) : kDeferredRetryPause));
    world_.control->Post([this] { OpenDeferred(); });
  });
}

void ReplicaProvisioner::OpenWithoutEntries(GroupId group) {
  raft::RecoveredGroup logged;
  logged.hard_state = world_.log->hard_state(group);
  FinishOpening(group, world_.opener->OpenIfRoom(group, logged));
}

void ReplicaProvisioner::FinishOpening(GroupId group, const Status& opened) {
  if (IsResourceShortage(opened)) {
    world_.logger->error("group {} cannot be opened; will retry: {}", group.value(),
                         MessageOf(opened));
    // The group's leader keeps sending messages, each of which would cause another attempt.
    world_.claims->NoteOpenFailed(group, kOpenBackOff);
  } else if (!opened.ok()) {
    world_.lifecycle->Fatal(AnnotateWithGroup(opened, group));
  }
  world_.claims->Release(group);
}

}  // namespace flotilla
