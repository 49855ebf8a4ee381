#include "server/v1/codec/explain.h"

#include <fmt/ranges.h>
#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <set>

#include "kv/format/key_codec.h"
#include "kv/format/slots.h"
#include "server/v1/codec/directory_codec.h"
#include "server/v1/codec/replication_codec.h"
#include "shard/directory/new_shards.h"

namespace flotilla {
namespace {

std::string Names(const std::vector<NodeId>& nodes) {
  std::string names;
  for (const NodeId node : nodes)
    names += fmt::format("{}n{}", names.empty() ? "" : ", ", node.value());
  return names;
}

std::string Holds(const KeyspaceDescriptor& keyspace, const ShardDescriptor& shard) {
  v1::Shard encoded;
  Encode(shard, encoded);
  if (keyspace.partitioning == Partitioning::kHash) {
    return fmt::format("shard {} holds slots {} to {}", shard.group.value(), encoded.first_slot(),
                       encoded.past_last_slot() - 1);
  }
  if (encoded.start().empty() && encoded.end().empty()) {
    return fmt::format("shard {} holds all keys of the keyspace", shard.group.value());
  }
  return fmt::format("shard {} holds the range that contains the key", shard.group.value());
}

std::string Place(const DirectoryImage& image, const KeyspaceDescriptor& keyspace,
                  const ShardDescriptor& shard) {
  if (shard.pinned) return "its replicas were placed by hand, so the balancer does not move them";
  if (keyspace.partitioning == Partitioning::kRange) {
    return "its replicas were placed on the nodes with the fewest replicas, and the balancer keeps "
           "the counts even";
  }
  std::vector<NodeRecord> takers;
  for (const auto& [id, node] : image.nodes()) {
    if (node.role == NodeRole::kActive && node.weight > 0) takers.push_back(node);
  }
  const std::vector<NodeId> wanted =
      PlaceOnRing(HashRing(takers), image, keyspace)[std::string(RingKey(shard))];
  const bool there = std::set<NodeId>(wanted.begin(), wanted.end()) == shard.voters;
  return fmt::format("the hash ring places its replicas on {}{}", Names(wanted),
                     there ? "" : ", and they have yet to move there");
}

}  // namespace

std::vector<std::string> WhyThere(const DirectoryImage& image, const KeyspaceDescriptor& keyspace,
                                  const ShardDescriptor& shard, std::string_view user_key) {
  std::vector<std::string> reasons;
  if (keyspace.partitioning == Partitioning::kHash) {
    reasons.push_back(fmt::format("keyspace {} is partitioned by hash: the key's slot is {} of {}",
                                  keyspace.name, kv::SlotOf(user_key).value(), kv::kSlots));
  } else {
    reasons.push_back(fmt::format("keyspace {} is partitioned by key range", keyspace.name));
  }
  reasons.push_back(Holds(keyspace, shard));
  reasons.push_back(Place(image, keyspace, shard));
  if (!keyspace.apart.empty()) {
    reasons.push_back(
        fmt::format("no two replicas are on nodes with the same {}, if there are enough nodes",
                    fmt::join(keyspace.apart, " or ")));
  }
  if (!keyspace.require.empty()) {
    reasons.push_back(
        fmt::format("replicas are only on nodes with {}", LabelsText(keyspace.require)));
  }
  reasons.push_back(ReplicationText(image.ReplicationOf(shard.group)));
  return reasons;
}

}  // namespace flotilla
