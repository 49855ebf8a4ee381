#include "node/recovery/recovery_edits.h"

#include <algorithm>
#include <utility>

#include "shard/directory/job_edits.h"
#include "shard/directory/new_shards.h"

namespace flotilla {
namespace {

// What an operator has decided about a shard outlasts its members.
ShardDescriptor WithSettingsOf(ShardDescriptor shard, const ShardDescriptor& before) {
  shard.pinned = before.group == shard.group && before.pinned;
  shard.replication = before.replication;
  shard.placed_learners = before.placed_learners;
  return shard;
}

void PutKeptShards(const DirectoryImage& image, const RecoveryPlan& plan,
                   const std::set<GroupId>& rebuilt, DirectoryEdit& edit) {
  std::set<GroupId> kept;
  for (const ShardDescriptor& found : plan.kept) {
    kept.insert(found.group);
    const ShardDescriptor* const known = image.Find(found.group);
    ShardDescriptor shard = WithSettingsOf(found, known ? *known : *image.Locate(found.start));
    // The balancer must be free to give it new replicas.
    if (rebuilt.contains(shard.group)) shard.pinned = false;
    if (known == nullptr || shard != *known) edit.put.emplace_back(std::move(shard));
  }
  for (const auto& [group, shard] : image.shards()) {
    if (!kept.contains(group)) edit.erase.push_back(RowKey(group));
  }
}

void PutEmptyShards(const DirectoryImage& image, const RecoveryPlan& plan,
                    const std::set<NodeId>& survivors, DirectoryEdit& edit) {
  Counters counters = image.counters();
  RecoveryRecord record = image.recovery();
  const Placement place = PlaceNewShards(image);
  for (const ShardDescriptor& lost : plan.lost) {
    ShardDescriptor shard{.group = counters.next_group,
                          .keyspace = lost.keyspace,
                          .start = lost.start,
                          .end = lost.end,
                          .epoch = kFoundedEpoch,
                          .voters = {},
                          .learners = {},
                          .replication = lost.replication};
    counters.next_group = shard.group.Next();
    const KeyspaceDescriptor& keyspace = *image.Find(lost.keyspace);
    for (const NodeId node : place(keyspace, shard)) {
      if (survivors.contains(node)) shard.voters.insert(node);
    }
    // The balancer moves it once a node satisfies the keyspace's placement rules.
    if (shard.voters.empty()) shard.voters.insert(*survivors.begin());
    if (!keyspace.dropping || keyspace.purge_at)
      record.lost.push_back({lost.start, lost.end, record.recovered_at});
    edit.put.emplace_back(std::move(shard));
  }
  edit.put.emplace_back(counters);
  edit.put.emplace_back(std::move(record));
}

// `after` has the recovered shards. The groups of `damaged` were set back or lost.
JobRecord JobAfterRecovery(JobRecord job, const DirectoryImage& after,
                           const std::set<GroupId>& damaged) {
  const ShardDescriptor* const shard = after.Find(job.group);
  const ShardDescriptor* const other = after.Find(job.other);
  const bool set_back = damaged.contains(job.group) || damaged.contains(job.other);
  const bool both = shard != nullptr && other != nullptr;
  if ((job.kind == JobKind::kMove && set_back) ||
      (job.kind == JobKind::kSplit && set_back && other == nullptr) ||
      (job.kind == JobKind::kMerge && (both ? shard->end != other->start : set_back))) {
    job.state = JobState::kFailed;
    job.step.clear();
    job.error = "`kvctl recover` has rebuilt the shard";
  } else if (job.kind == JobKind::kMerge && set_back) {
    job.state = JobState::kCancelling;
  } else if (job.kind == JobKind::kRestore && !damaged.empty()) {
    // Rows that it has ingested may be gone. Starting again skips the others.
    job.archive->owner = 0;
    job.archive->pass = 0;
    job.archive->key.clear();
  }
  return job;
}

}  // namespace

DirectoryEdit BeginRecovery(const DirectoryImage& image, const ReplicaSurvey& survey,
                            const std::set<NodeId>& fenced, bool set_back, Timestamp now) {
  DirectoryEdit edit;
  RecoveryRecord record = image.recovery();
  if (record.recovered_at >= now) return edit;
  record.recovered_at = now;
  record.fenced.insert(fenced.begin(), fenced.end());
  edit.put.emplace_back(std::move(record));
  const bool any_active = std::ranges::any_of(image.nodes(), [&](const auto& one) {
    return !fenced.contains(one.first) && one.second.role == NodeRole::kActive;
  });
  for (const auto& [id, before] : image.nodes()) {
    NodeRecord node = before;
    if (fenced.contains(id)) {
      node.role = NodeRole::kDecommissioned;
    } else if (!any_active && node.role == NodeRole::kDraining) {
      node.role = NodeRole::kActive;
    }
    if (node != before) edit.put.emplace_back(std::move(node));
  }
  if (!set_back) return edit;
  Counters counters = image.counters();
  const GroupId unused = std::max(counters.next_group, survey.groups.rbegin()->first.Next());
  counters.next_group = unused + kIdsSkippedByRecovery;
  counters.next_keyspace = counters.next_keyspace + kIdsSkippedByRecovery;
  counters.next_job = counters.next_job + kIdsSkippedByRecovery;
  edit.put.emplace_back(counters);
  return edit;
}

StatusOr<DirectoryEdit> AdoptRecoveredShards(const DirectoryImage& image, const RecoveryPlan& plan,
                                             const std::set<NodeId>& survivors,
                                             const std::set<GroupId>& rebuilt, Timestamp now) {
  DirectoryEdit edit;
  PutKeptShards(image, plan, rebuilt, edit);
  if (!plan.lost.empty()) PutEmptyShards(image, plan, survivors, edit);
  ASSIGN_OR_RETURN(const DirectoryImage after, WithEdit(image, edit));
  RETURN_IF_ERROR(after.CheckTiling());
  std::set<GroupId> damaged = rebuilt;
  for (const ShardDescriptor& lost : plan.lost) damaged.insert(lost.group);
  for (const auto& [id, job] : image.jobs()) {
    edit.Add(UpdateJob(image, JobAfterRecovery(job, after, damaged), now));
  }
  return edit;
}

}  // namespace flotilla
