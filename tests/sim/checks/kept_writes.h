// KeptWrites: the keys of all that was lost with leaders and that nodes keep for the operator,
// asked for as `kvctl lost-writes` does.
#pragma once

#include <functional>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "shard/lost_writes/lost_writes_calls.h"
#include "tests/sim/loads/roamer.h"
#include "tests/sim/world/sim_cluster.h"

namespace flotilla::sim {

class KeptWrites {
 public:
  // All outlive it.
  KeptWrites(SimCluster* cluster, Roamer* roamer) : cluster_(cluster), roamer_(roamer) {}

  // Asks until all have answered. Nothing is lost any more.
  void Read(std::function<void()> done);

  bool Has(const std::string& key) const { return keys_.contains(key); }
  // Nodes that are members of the cluster: of others nothing is kept.
  bool IsMember(NodeId node) const { return members_.contains(node); }

 private:
  void List();
  void ReadNext(const LostCursor& from);
  void Soon(Closure closure);

  SimCluster* const cluster_;
  Roamer* const roamer_;
  std::function<void()> done_;
  std::set<NodeId> members_;
  std::vector<std::pair<NodeId, LostSuffix>> unread_;
  std::set<std::string> keys_;
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace flotilla::sim
