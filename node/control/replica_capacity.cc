#include "node/control/replica_capacity.h"

#include <spdlog/fmt/fmt.h>

#include <charconv>
#include <map>

#include "shard/directory/edits.h"
#include "shard/directory/job_edits.h"
#include "shard/gossip/types.h"

namespace flotilla {
namespace {

using ReplicaCounts = std::map<NodeId, std::uint64_t>;

void CountShardReplicas(const ShardDescriptor& shard, ReplicaCounts& counts) {
  for (const NodeId node : shard.Members()) ++counts[node];
}

// Counts the replicas that a job has yet to create.
void CountJobReplicas(const DirectoryImage& image, const JobRecord& job, ReplicaCounts& counts) {
  const ShardDescriptor* const shard = image.Find(job.group);
  if (Ended(job) || shard == nullptr) return;
  if (job.kind == JobKind::kSplit && image.Find(job.other) == nullptr) {
    CountShardReplicas(*shard, counts);
  } else if (job.kind == JobKind::kMove && job.to && !shard->Has(job.to)) {
    ++counts[job.to];
  }
}

}  // namespace

std::uint32_t PublishedReplicasMax(const gossip::Member* member) {
  if (member == nullptr || member->profile == nullptr) return 0;
  const auto label = member->profile->labels.find(kReplicasMaxLabel);
  if (label == member->profile->labels.end()) return 0;
  const std::string& text = label->second;
  std::uint32_t replicas_max = 0;
  std::from_chars(text.data(), text.data() + text.size(), replicas_max);
  return replicas_max;
}

Status CheckReplicaCapacity(const DirectoryImage& image, const DirectoryEdit& edit,
                            const std::function<std::uint32_t(NodeId)>& replicas_max) {
  ReplicaCounts added;
  for (const DirectoryRow& row : edit.put) {
    const auto* const shard = std::get_if<ShardDescriptor>(&row);
    const auto* const job = std::get_if<JobRecord>(&row);
    if (shard != nullptr && image.Find(shard->group) == nullptr) CountShardReplicas(*shard, added);
    if (job != nullptr && image.Find(job->id) == nullptr) CountJobReplicas(image, *job, added);
  }
  if (added.empty()) return absl::OkStatus();
  ReplicaCounts present;
  for (const auto& [group, shard] : image.shards()) CountShardReplicas(shard, present);
  for (const auto& [id, job] : image.jobs()) CountJobReplicas(image, job, present);
  NodeId worst;
  std::uint64_t worst_excess = 0;
  for (const auto& [node, count] : added) {
    const std::uint32_t limit = replicas_max(node);
    if (limit == 0 || present[node] + count <= limit + worst_excess) continue;
    worst = node;
    worst_excess = present[node] + count - limit;
  }
  if (!worst) return absl::OkStatus();
  return Error(Reason::kBadRequest,
               fmt::format("node {} has {} replicas and cannot take {} more: its open-file and "
                           "memory limits allow {}. Use fewer shards, add nodes, or restart the "
                           "node with higher limits (`ulimit -Hn`, LimitNOFILE=, MemoryMax=)",
                           worst.value(), present[worst], added[worst], replicas_max(worst)));
}

}  // namespace flotilla
