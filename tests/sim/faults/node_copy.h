// NodeCopy: a copy of a simulated node's data directory, and the process that runs on it.
//
// The copy is no machine of the SimCluster, so the other faults and checkers do not see it. It
// watches its own messages instead.
#pragma once

#include <memory>
#include <string>

#include "tests/sim/world/sim_cluster.h"

namespace flotilla::sim {

class NodeCopy {
 public:
  // Copies the machine's data directory as it is now. `number` tells copies apart.
  NodeCopy(EventLoop* loop, SimNetwork* network, const SimCluster& cluster, int machine,
           int number = 0);
  ~NodeCopy();
  NodeCopy(const NodeCopy&) = delete;
  NodeCopy& operator=(const NodeCopy&) = delete;

  static std::string AddressOf(int number) { return "copy" + std::to_string(number + 1) + ":1"; }
  ProcessId id() const { return id_; }
  // The options of the next Start(): those of the original, with the copy's own address.
  NodeOptions& options() { return options_; }

  // Returns the error of Node::Open().
  Status Start();
  void Kill();

  Node& node() { return *node_; }
  // Why the process could not go on; OK while it can.
  const Status& fatal() const { return fatal_; }
  // True once it has granted a vote, acknowledged entries or acted as a leader towards a peer.
  bool took_part() const { return took_part_; }

 private:
  EventLoop* const loop_;
  SimNetwork* const network_;
  const ProcessId id_;
  const std::shared_ptr<spdlog::logger> logger_;
  const std::shared_ptr<SimFileSystem> disk_ = std::make_shared<SimFileSystem>();
  NodeOptions options_;
  Random random_;
  std::unique_ptr<SimProcess> process_;
  std::unique_ptr<kv::InlineEnv> env_;
  std::unique_ptr<SimTransport> transport_;
  std::unique_ptr<Node> node_;
  Status fatal_;
  bool took_part_ = false;
};

}  // namespace flotilla::sim
