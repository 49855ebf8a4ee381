// What a node reports about its own health and that of its links and shards. Plain data.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <set>
#include <string>
#include <vector>

#include "base/types.h"
#include "kv/types/request.h"

namespace flotilla {

enum class ProblemKind : std::uint8_t {
  kShardUnavailable,   // A group with a replica here cannot commit.
  kReplicaStalled,     // A replica on a reachable node does not advance.
  kLinkBroken,         // A running peer cannot be reached directly.
  kPeerUnreachable,    // Nothing is heard of a peer.
  kDuplicateIdentity,  // A copy of a member's data directory was refused.
  kReplicaDiffers,     // A comparison found a replica different or corrupt.
};
inline constexpr std::size_t kProblemKinds = 6;

struct Problem {
  ProblemKind kind = ProblemKind::kShardUnavailable;
  // The group and the node that it concerns; zero where that does not apply.
  GroupId group;
  NodeId node;
  // What is wrong and what to do. It names every node by its id.
  std::string message;
};

struct NodeHealth {
  static constexpr std::size_t kListedPerKindMax = 16;

  // Ordered by kind.
  std::vector<Problem> problems;
  // The number of problems of each kind, including those that are not listed.
  std::array<std::uint64_t, kProblemKinds> counts{};
  // False if a replica on this node cannot commit or does not advance.
  bool replicas_work = true;
  // The keyspaces that have a shard without a replica here, most of whose voters cannot be reached.
  std::set<kv::KeyspaceId> unreachable_keyspaces;
  // The other members, and how many of them can be reached.
  std::uint64_t peers = 0;
  std::uint64_t live_peers = 0;
  // Shards with a replica here that have fewer live voters than their keyspace asks for.
  std::uint64_t under_replicated_shards = 0;
  // Those of them that have an unreachable voter, or that the next failure would stop.
  std::uint64_t degraded_shards = 0;
  // How many copies of members this process has refused.
  std::uint64_t identity_refusals = 0;
};

}  // namespace flotilla
