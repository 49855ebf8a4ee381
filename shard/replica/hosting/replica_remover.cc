#include "shard/replica/hosting/replica_remover.h"

#include <utility>
#include <vector>

#include "base/planted.h"
#include "kv/format/key_codec.h"
#include "shard/directory/job_edits.h"
#include "shard/replica/hosting/replica_upkeep.h"
#include "shard/replica/replica.h"

namespace flotilla {
namespace {

constexpr Duration kRemovalRetryPause = std::chrono::seconds(1);
constexpr Duration kReplicaInUsePause = std::chrono::milliseconds(50);

// Within one keyspace. A replica that has no state yet may lie anywhere.
bool MayLieLeft(const kv::ShardRange& range, const kv::ShardRange& of) {
  const bool same_keyspace =
      range.start.compare(0, kv::kKeyspaceBytes, of.start, 0, kv::kKeyspaceBytes) == 0;
  return range.start < of.start && (same_keyspace || range.start.empty());
}

bool IsPlacedOn(const DirectoryImage& image, GroupId group, NodeId node) {
  const ShardDescriptor* shard = image.Find(group);
  return shard != nullptr && shard->Has(node);
}

// Whether the directory still has these keys at an older epoch, as it does just after a split.
bool IsUnreported(const DirectoryImage& image, const kv::ShardRange& range) {
  if (Planted(Plant::kUnreportedRemoved)) return false;
  const ShardDescriptor* owner = range.start.empty() ? nullptr : image.Locate(range.start);
  return owner != nullptr && !range.frozen && owner->epoch < range.epoch;
}

// Whether a job may bring the group to the node, or need it there.
bool JobMayNeed(const DirectoryImage& image, GroupId group, NodeId node) {
  const JobRecord* job = JobAbout(image, group);
  if (job == nullptr) return false;
  // A node that a merge has moved a group away from has neither of the two, and gets no more
  // messages for the group.
  const bool moved_away = job->kind == JobKind::kMerge && image.Find(group) != nullptr &&
                          !IsPlacedOn(image, job->group, node) &&
                          !IsPlacedOn(image, job->other, node);
  return !moved_away;
}

}  // namespace

void ReplicaRemover::RemoveStale(bool force) {
  const NodeId self = world_.identity->node();
  if (!self || world_.lifecycle->stopping() || world_.paused()) return;
  const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
  if (image->shards().empty()) return;
  if (!replicas_added_.exchange(false) && !force && image == searched_) return;
  searched_ = image;
  for (const std::shared_ptr<Replica>& replica : world_.replicas->All()) {
    if (replica->id() != kDirectoryGroup && IsStale(*image, *replica)) Retire(replica);
  }
  // A group that could not be opened may have left log entries and files too.
  const auto obsolete = [&](GroupId group) {
    return JobAbout(*image, group) == nullptr && group < image->counters().next_group &&
           !IsPlacedOn(*image, group, self);
  };
  for (const GroupId group : world_.claims->ClaimUnopened(obsolete)) RemoveFromLog(group);
}

// The directory may be late but is never wrong. A replica that is newer than its descriptor
// therefore stays, and so does one that a job concerns.
bool ReplicaRemover::IsStale(const DirectoryImage& image, Replica& replica) const {
  const GroupId group = replica.id();
  const NodeId self = world_.identity->node();
  if (JobMayNeed(image, group, self)) return false;
  const ShardDescriptor* shard = image.Find(group);
  if (shard == nullptr) {
    return group < image.counters().next_group && !IsUnreported(image, replica.store().range()) &&
           !NeededForMerge(image, replica);
  }
  if (shard->Has(self)) return false;
  return shard->epoch >= replica.store().range().epoch || Planted(Plant::kRetiredByOldMap);
}

// A frozen group may have been merged into one on its left, which reads all of it again if it
// applies the merge again after a crash. The directory has the left group at the epoch of the merge
// or a later one, so the frozen group stays until that epoch is durable.
bool ReplicaRemover::NeededForMerge(const DirectoryImage& image, Replica& replica) const {
  const kv::ShardRange range = replica.store().range();
  if (!range.frozen) return false;
  if (!world_.deferred->empty()) return true;
  std::vector<std::shared_ptr<Replica>> others = world_.replicas->All();
  for (auto& retired : world_.replicas->AllRetired()) others.push_back(std::move(retired));
  bool needed = false;
  for (const std::shared_ptr<Replica>& other : others) {
    const kv::ShardRange durable = other->store().durable_range();
    if (other->id() == kDirectoryGroup || !MayLieLeft(durable, range)) continue;
    const ShardDescriptor* shard = image.Find(other->id());
    // A group that is durably frozen itself has no merge left to apply.
    if (shard != nullptr ? durable.epoch >= shard->epoch : durable.frozen) continue;
    needed = true;
    // A change of members raises the epoch but causes no flush.
    if (shard != nullptr && other->store().range().epoch >= shard->epoch) FlushSoon(other);
  }
  return needed;
}

void ReplicaRemover::Retire(const std::shared_ptr<Replica>& replica) {
  const GroupId group = replica->id();
  if (!world_.claims->ClaimToRetire(group)) return;
  world_.monitor->RemoveGroup(group);
  world_.on_retired(group);
  world_.logger->info("group {}: removing this node's replica", group.value());
  replica->Retire([this, group] { world_.disk->Post([this, group] { RemoveFromLog(group); }); });
}

// The replica may have acknowledged entries that no other node has.
Status ReplicaRemover::SaveUncommitted(GroupId group) {
  const std::shared_ptr<Replica> retired = world_.replicas->FindRetired(group);
  if (!retired) return absl::OkStatus();  // It was never opened.
  for (raft::Index next;;) {
    ASSIGN_OR_RETURN(const std::vector<raft::Entry> page, retired->group().ReadUnsettled(next));
    if (page.empty()) return absl::OkStatus();
    RETURN_IF_ERROR(world_.lost_writes->Save(group, page, LostWrites::Found::kLeftBehind));
    next = page.back().index.Next();
  }
}

void ReplicaRemover::RemoveFromLog(GroupId group) {
  Status queued = SaveUncommitted(group);
  if (queued.ok()) {
    const raft::HardState kept =
        Planted(Plant::kVoteLeftBehind) ? raft::HardState() : world_.log->hard_state(group);
    queued = world_.log->Append(raft::Forgetting(group, kept, world_.log->end(group)),
                                [this, group](const Status& logged) {
                                  if (logged.ok())
                                    world_.disk->Post([this, group] { RemoveFiles(group); });
                                });
  }
  if (queued.ok() || world_.lifecycle->stopping()) return;
  // The usual cause is a full disk.
  world_.logger->warn("the replica of group {} cannot be removed yet; will retry: {}",
                      group.value(), MessageOf(queued));
  world_.disk->After(kRemovalRetryPause, [this, group] { RemoveFromLog(group); });
}

void ReplicaRemover::RemoveFiles(GroupId group) {
  // A stopping node keeps its retired replicas to the end.
  if (world_.lifecycle->stopping()) return;
  if (!world_.replicas->ReleaseRetired(group)) {
    world_.disk->After(kReplicaInUsePause, [this, group] { RemoveFiles(group); });
    return;
  }
  // A snapshot that the replica was about to install would keep the next replica from getting one.
  world_.snapshots->Discard(group);
  if (const Status removed = world_.data->RemoveGroup(group); !removed.ok()) {
    world_.logger->warn("the files of group {} cannot be removed yet; will retry: {}",
                        group.value(), MessageOf(removed));
    world_.disk->After(kRemovalRetryPause, [this, group] { RemoveFiles(group); });
    return;
  }
  world_.claims->Release(group);
}

}  // namespace flotilla
