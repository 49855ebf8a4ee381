#include "node/health/catch_up.h"

#include <algorithm>

#include "shard/directory/roster.h"

namespace flotilla {
namespace {

constexpr Duration kCopyStallTimeout = std::chrono::seconds(15);

}  // namespace

bool IsLearner(const DirectoryImage& image, NodeId node) {
  const internal::RosterEntry* const entry = FindRosterEntry(image, node);
  const NodeRecord* const record = image.Find(node);
  return entry != nullptr && entry->learner() && record != nullptr &&
         record->role != NodeRole::kActive;
}

ReplicaBacklog BacklogOf(const DirectoryImage& image, NodeId node) {
  if (image.Find(node) == nullptr) return ReplicaBacklog::kWaiting;
  const auto is_active = [](const auto& one) { return one.second.role == NodeRole::kActive; };
  const auto nodes = static_cast<std::uint32_t>(std::ranges::count_if(image.nodes(), is_active));
  ReplicaBacklog backlog = ReplicaBacklog::kNone;
  for (const auto& [group, shard] : image.shards()) {
    const KeyspaceDescriptor* const keyspace = image.Find(shard.keyspace);
    if (keyspace == nullptr) continue;
    // A second replica alone tolerates no failure, so the balancer waits for a third node.
    if (nodes < 3 || shard.voters.size() >= std::min(keyspace->replicas, nodes < 5 ? 3u : 5u))
      continue;
    if (!shard.learners.empty()) return ReplicaBacklog::kCopying;
    backlog = ReplicaBacklog::kWaiting;
  }
  return backlog;
}

std::string CatchUpCheck::Check(const DirectoryImage& image, NodeId self, MonoTime now,
                                const std::function<bool(GroupId)>& has_leader) {
  if (caught_up_ || IsLearner(image, self)) return "";
  const ReplicaBacklog backlog = BacklogOf(image, self);
  if (backlog == ReplicaBacklog::kCopying || last_copying_.load() == MonoTime())
    last_copying_ = now;
  const bool led = std::ranges::all_of(image.shards(), [&](const auto& one) {
    return !one.second.voters.contains(self) || has_leader(one.first);
  });
  // The balancer may be off, or have no place for a replica.
  if ((backlog == ReplicaBacklog::kNone && led) || now > last_copying_.load() + kCopyStallTimeout)
    caught_up_ = true;
  if (caught_up_) return "";
  return backlog == ReplicaBacklog::kNone ? "a shard on the node has no leader yet"
                                          : "the node is still receiving its replicas";
}

}  // namespace flotilla
