#include "server/health/shortages.h"

#include <algorithm>
#include <map>
#include <utility>

namespace flotilla::health {
namespace {

// Whether the node has a replica of the shard that may stay, or the balancer may give it one.
bool IsEligible(const LiveNode& live, const v1::Keyspace& keyspace, const v1::Shard& shard) {
  if (live.descriptor == nullptr || live.descriptor->role() != v1::NODE_ROLE_ACTIVE) return false;
  const v1::NodeDescriptor& node = *live.descriptor;
  if (std::ranges::contains(shard.voters(), node.node_id())) return true;
  for (const auto& [label, value] : keyspace.require()) {
    const auto found = node.labels().find(label);
    if (found == node.labels().end() || found->second != value) return false;
  }
  const auto filled = static_cast<double>(shard.load().bytes() + live.stored_bytes);
  const bool has_room = node.disk_bytes() == 0 ||
                        filled <= kDiskFilledShareMax * static_cast<double>(node.disk_bytes());
  return node.weight() > 0 && has_room;
}

}  // namespace

std::vector<KeyspaceShortage> FindShortages(const std::vector<const v1::Keyspace*>& keyspaces,
                                            const std::vector<const v1::Shard*>& shards,
                                            const std::vector<LiveNode>& nodes) {
  std::map<std::uint32_t, std::vector<const v1::Shard*>> by_keyspace;
  for (const v1::Shard* shard : shards) by_keyspace[shard->keyspace_id()].push_back(shard);
  std::vector<KeyspaceShortage> shortages;
  for (const v1::Keyspace* keyspace : keyspaces) {
    KeyspaceShortage found{.keyspace = keyspace, .shards = std::move(by_keyspace[keyspace->id()])};
    std::erase_if(found.shards, [&](const v1::Shard* shard) {
      return std::cmp_greater_equal(shard->voters_size(), keyspace->replicas());
    });
    if (found.shards.empty() || keyspace->dropping()) continue;
    found.worst = *std::ranges::min_element(found.shards, {}, &v1::Shard::voters_size);
    const auto eligible = std::ranges::count_if(
        nodes, [&](const LiveNode& node) { return IsEligible(node, *keyspace, *found.worst); });
    found.verdict = JudgeShortage({.wanted = keyspace->replicas(),
                                   .voters = static_cast<std::size_t>(found.worst->voters_size()),
                                   .nodes = nodes.size(),
                                   .eligible_nodes = static_cast<std::size_t>(eligible)});
    shortages.push_back(std::move(found));
  }
  return shortages;
}

}  // namespace flotilla::health
