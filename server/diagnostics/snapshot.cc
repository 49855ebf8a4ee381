#include "server/diagnostics/snapshot.h"

#include <algorithm>
#include <map>
#include <set>
#include <string>
#include <unordered_map>

#include "base/timestamp.h"
#include "kv/format/key_codec.h"
#include "server/v1/codec/directory_codec.h"
#include "server/v1/codec/redact.h"
#include "shard/directory/tenancy.h"

namespace flotilla::diagnostics {
namespace {

constexpr std::size_t kSnapshotKeyBytesMax = 256;
// Finished backups and restores are listed beyond this.
constexpr int kFinishedJobsListedMax = 50;

void AddJobs(const DirectoryImage& image, v1::ClusterSnapshot& snapshot) {
  int finished = 0;
  for (auto next = image.jobs().end(); next != image.jobs().begin();) {
    const JobRecord& job = (--next)->second;
    if (!job.archive && HasEnded(job) && ++finished > kFinishedJobsListedMax) continue;
    Encode(job, *snapshot.add_jobs());
    if (!job.archive) continue;
    v1::BackupSummary& backup = *snapshot.add_backups();
    backup.set_job_id(job.id.value());
    backup.set_location(job.archive->location);
    for (const std::string& name : job.archive->keyspaces) backup.add_keyspaces(name);
    backup.set_time_ms(static_cast<std::int64_t>(MillisecondsOf(job.archive->timestamp)));
    backup.set_period_seconds(InSeconds(job.archive->every));
  }
}

void CutKey(bool visible, std::string* key) {
  key->resize(visible ? std::min(key->size(), kSnapshotKeyBytesMax) : 0);
}

void HideKeysOf(const auth::Rights* rights, v1::NodeSnapshot& report) {
  const auto hide = [&](auto& one) {
    const std::string_view keyspace =
        one.keyspace().empty() ? auth::kAllKeyspaces : std::string_view(one.keyspace());
    CutKey(rights != nullptr && rights->Keys(keyspace, auth::Permission::kRead).Contains(one.key()),
           one.mutable_key());
  };
  for (v1::LockWait& wait : *report.mutable_waits()) hide(wait);
  for (v1::HotKey& hot : *report.mutable_hot_keys()) hide(hot);
  for (v1::Lock& lock : *report.mutable_contended_locks()) {
    const bool visible = rights != nullptr && Redact(*rights, lock);
    CutKey(visible, lock.mutable_key());
    CutKey(visible, lock.mutable_end());
  }
}

}  // namespace

void AddDirectory(const DirectoryImage& image, v1::ClusterSnapshot& snapshot) {
  std::set<std::uint64_t> members(snapshot.directory_voters().begin(),
                                  snapshot.directory_voters().end());
  members.insert(snapshot.collector_id());
  for (const auto& [id, keyspace] : image.keyspaces()) {
    EncodeWithCount(keyspace, image, *snapshot.add_keyspaces());
    for (const ShardDescriptor* const shard :
         image.Overlapping(kv::KeyspaceStart(id), kv::KeyspaceEnd(id))) {
      v1::Shard& added = *snapshot.add_shards();
      Encode(*shard, added);
      added.set_keyspace(keyspace.name);
      members.insert(added.voters().begin(), added.voters().end());
    }
  }
  // A decommissioned node matters only as long as it votes.
  for (const auto& [id, node] : image.nodes()) {
    if (node.role != NodeRole::kDecommissioned) members.insert(id.value());
  }
  for (const std::uint64_t id : members) {
    v1::NodeDescriptor& node = *snapshot.add_members()->mutable_node();
    node.set_node_id(id);
    if (const NodeRecord* const record = image.Find(NodeId(id))) Encode(*record, node);
  }
  AddJobs(image, snapshot);
}

void AddShardLoads(std::span<const internal::InspectionResponse* const> nodes,
                   v1::ClusterSnapshot& snapshot) {
  std::unordered_map<std::uint64_t, v1::ShardLoad> loads;
  for (const internal::InspectionResponse* const node : nodes) {
    for (const auto& [group, part] : node->shards()) {
      v1::ShardLoad& load = loads[group];
      const double reads = load.reads_per_second() + part.reads_per_second();
      if (part.leader_id() != 0) load = part;
      load.set_reads_per_second(reads);
    }
  }
  for (v1::Shard& shard : *snapshot.mutable_shards()) {
    const auto load = loads.find(shard.group_id());
    if (load != loads.end() && load->second.leader_id() != 0) *shard.mutable_load() = load->second;
  }
}

void SumUses(const DirectoryImage& image, v1::ClusterSnapshot& snapshot) {
  std::map<std::string, v1::KeyspaceUse> sums;
  for (const auto& [id, keyspace] : image.keyspaces()) {
    if (IsMetered(keyspace) && !keyspace.dropping) sums[keyspace.name].set_tenant(false);
  }
  if (image.access() != nullptr) {
    for (const internal::StoredRole& role : image.access()->roles()) {
      if (role.tenant()) sums[role.name()].set_tenant(true);
    }
  }
  for (v1::MemberSnapshot& member : *snapshot.mutable_members()) {
    if (!member.has_report()) continue;
    for (const v1::KeyspaceUse& use : member.report().uses()) {
      const auto found = sums.find(use.keyspace());
      if (found == sums.end()) continue;
      v1::KeyspaceUse& sum = found->second;
      sum.set_stored_bytes(sum.stored_bytes() + use.stored_bytes());
      sum.set_requests_per_second(sum.requests_per_second() + use.requests_per_second());
      sum.set_recently_refused(sum.recently_refused() + use.recently_refused());
      sum.set_watches(sum.watches() + use.watches());
    }
    member.mutable_report()->clear_uses();
  }
  for (auto& [name, sum] : sums) {
    sum.set_keyspace(name);
    *snapshot.add_uses() = std::move(sum);
  }
}

void HideKeys(const auth::Rights* rights, const DirectoryImage& image,
              v1::ClusterSnapshot& snapshot) {
  for (v1::Shard& shard : *snapshot.mutable_shards()) {
    const bool visible = rights != nullptr && Redact(*rights, image, shard);
    if (!visible) shard.set_keys_hidden(true);
    CutKey(visible, shard.mutable_start());
    CutKey(visible, shard.mutable_end());
  }
  for (v1::MemberSnapshot& member : *snapshot.mutable_members()) {
    if (member.has_report()) HideKeysOf(rights, *member.mutable_report());
  }
}

}  // namespace flotilla::diagnostics
