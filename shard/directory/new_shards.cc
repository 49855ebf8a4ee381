#include "shard/directory/new_shards.h"

#include <algorithm>
#include <map>
#include <memory>
#include <tuple>
#include <utility>

#include "shard/directory/slots.h"
#include "shard/directory/spread.h"

namespace flotilla {
namespace {

class NewShards {
 public:
  NewShards(const DirectoryImage& image, const std::set<NodeId>& dead)
      : image_(image), nodes_(Takers(image, dead)), ring_(nodes_) {
    for (const auto& [group, shard] : image.shards()) Count(shard.voters);
  }

  std::vector<NodeId> Place(const KeyspaceDescriptor& keyspace, const ShardDescriptor& shard) {
    std::vector<NodeId> places = keyspace.partitioning == Partitioning::kHash
                                     ? OnRing(keyspace, shard)
                                     : Emptiest(RuleOf(keyspace));
    Count({places.begin(), places.end()});
    return places;
  }

 private:
  static std::vector<NodeRecord> Takers(const DirectoryImage& image, const std::set<NodeId>& dead) {
    std::vector<NodeRecord> nodes;
    for (const auto& [id, node] : image.nodes()) {
      const bool takes = node.role == NodeRole::kActive && node.weight > 0;
      if (takes && !dead.contains(id)) nodes.push_back(node);
    }
    return nodes;
  }

  std::vector<NodeId> OnRing(const KeyspaceDescriptor& keyspace, const ShardDescriptor& shard) {
    HashRing::Places& places = on_ring_[keyspace.id];
    if (places.empty()) places = PlaceOnRing(ring_, image_, keyspace);
    const auto found = places.find(RingKey(shard));
    // A recovery can make a shard of a part of another.
    return found != places.end() ? found->second
                                 : ring_.PlaceShard(RingKey(shard), RuleOf(keyspace));
  }

  void Count(const std::set<NodeId>& places) {
    for (const NodeId node : places) ++replicas_[node];
  }

  // One by one: the fewest conflicts of labels, then the fewest replicas for its weight.
  std::vector<NodeId> Emptiest(const PlacementRule& rule) {
    std::vector<const NodeRecord*> chosen;
    while (chosen.size() < rule.replicas) {
      const NodeRecord* best = nullptr;
      std::tuple<std::uint32_t, double> best_cost;
      for (const NodeRecord& node : nodes_) {
        const bool taken = std::find(chosen.begin(), chosen.end(), &node) != chosen.end();
        if (taken || !Satisfies(node, rule.require)) continue;
        chosen.push_back(&node);
        const std::tuple<std::uint32_t, double> cost{
            Conflicts(chosen, rule.apart),
            static_cast<double>(replicas_[node.node] + 1) / EffectiveWeight(node)};
        chosen.pop_back();
        if (best != nullptr && cost >= best_cost) continue;
        best = &node;
        best_cost = cost;
      }
      if (best == nullptr) break;
      chosen.push_back(best);
    }
    std::vector<NodeId> places;
    for (const NodeRecord* node : chosen) places.push_back(node->node);
    return places;
  }

  const DirectoryImage& image_;
  const std::vector<NodeRecord> nodes_;
  const HashRing ring_;
  std::map<kv::KeyspaceId, HashRing::Places> on_ring_;
  std::map<NodeId, std::uint32_t> replicas_;
};

}  // namespace

HashRing::Places PlaceOnRing(const HashRing& ring, const DirectoryImage& image,
                             const KeyspaceDescriptor& keyspace) {
  std::vector<std::string_view> keys;
  for (const auto& [group, shard] : image.shards()) {
    if (shard.keyspace == keyspace.id) keys.push_back(RingKey(shard));
  }
  std::vector<KeyRange> ranges;
  if (keys.empty()) ranges = SplitIntoSlotRuns(keyspace.id, keyspace.shards_min).value_or(ranges);
  for (const KeyRange& range : ranges) keys.push_back(range.start);
  return ring.PlaceShards(keys, RuleOf(keyspace));
}

Placement PlaceNewShards(const DirectoryImage& image, const std::set<NodeId>& dead) {
  const auto living = std::make_shared<NewShards>(image, dead);
  const auto all = std::make_shared<NewShards>(image, std::set<NodeId>());
  return [living, all](const KeyspaceDescriptor& keyspace, const ShardDescriptor& shard) {
    std::vector<NodeId> places = living->Place(keyspace, shard);
    if (places.size() >= keyspace.replicas) return places;
    for (const NodeId node : all->Place(keyspace, shard)) {
      const bool taken = std::find(places.begin(), places.end(), node) != places.end();
      if (!taken && places.size() < keyspace.replicas) places.push_back(node);
    }
    return places;
  };
}

}  // namespace flotilla
