#include "tests/sim/checks/replicas_check.h"

#include <fmt/format.h>

#include <map>
#include <memory>
#include <utility>

namespace flotilla::sim {
namespace {

constexpr Duration kReplicasRespondWithin = std::chrono::milliseconds(100);

bool GroupAgrees(GroupId group, EventLoop& loop, SimCluster& cluster, std::string& failure) {
  auto hashes = std::make_shared<std::map<int, std::pair<raft::Index, std::uint64_t>>>();
  auto away = std::make_shared<std::size_t>(0);
  std::size_t asked = 0;
  for (int node = 0; node < cluster.size(); ++node) {
    if (!cluster.running(node)) continue;
    ++asked;
    cluster.node(node)->StateHash(
        group, [hashes, away, node](StatusOr<std::pair<raft::Index, std::uint64_t>> state) {
          if (state.ok()) (*hashes)[node] = *state;
          *away += ReasonOf(state.status()) == Reason::kGroupNotFound;
        });
  }
  loop.RunFor(kReplicasRespondWithin);
  std::map<raft::Index, std::uint64_t> by_index;
  for (const auto& [node, state] : *hashes) {
    const auto [known, inserted] = by_index.emplace(state);
    if (known->second != state.second) {
      failure = fmt::format("replicas of group {} differ at applied index {}", group.value(),
                            state.first.value());
    }
  }
  return hashes->size() + *away == asked && by_index.size() == 1;
}

}  // namespace

std::uint64_t CountLocks(EventLoop& loop, SimCluster& cluster) {
  auto locks = std::make_shared<std::uint64_t>(0);
  for (int node = 0; node < cluster.size(); ++node) {
    if (!cluster.running(node)) continue;
    cluster.node(node)->Info([locks](const NodeInfo& info) {
      for (const GroupInfo& group : info.groups) {
        if (group.core.role == raft::Role::kLeader) *locks += group.counts.locks;
      }
    });
  }
  loop.RunFor(kReplicasRespondWithin);
  return *locks;
}

bool ReplicasAgree(const DirectoryImage& image, EventLoop& loop, SimCluster& cluster,
                   std::string& failure) {
  bool agree = GroupAgrees(kDirectoryGroup, loop, cluster, failure);
  for (const auto& [group, shard] : image.shards()) {
    agree &= GroupAgrees(group, loop, cluster, failure);
  }
  return agree;
}

}  // namespace flotilla::sim
