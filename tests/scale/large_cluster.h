// LargeCluster: many whole nodes and shards in the simulator, and the phases that are measured on
// them. The network loses nothing, and no fault is injected but the loss of one node.
//
// Create() comes first and Lose() before Repair(). An error says what did not finish in time.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "base/status.h"
#include "tests/scale/meter.h"
#include "tests/sim/world/sim_cluster.h"

namespace flotilla::sim {

struct PhaseResult {
  // Both are virtual time. The phase goes on after its goal is reached, until its planned end.
  Duration length{0};
  Duration goal_reached_after{0};
  Usage directory_leader;
  // The mean of the other running nodes, except that `longest_event` is their maximum.
  Usage other_node;
  // Committed changes of the directory, not counting the oracle's window.
  std::uint64_t edits = 0;
};

class LargeCluster {
 public:
  struct Options {
    int nodes = 100;  // At least 4.
    std::uint32_t shards = 10'000;
    std::uint64_t seed = 1;
    // The wait before the first phase. The balancer may need longer to come to rest.
    Duration settle = std::chrono::seconds(15);
    Duration phase_length = std::chrono::seconds(10);
  };

  explicit LargeCluster(const Options& options);

  // Starts the nodes, creates the shards, and waits until they have leaders and have quiesced.
  Status Create();

  StatusOr<PhaseResult> Idle();
  // Puts to one shard 20 times a second, which keeps the oracle's window moving.
  StatusOr<PhaseResult> Write();
  // The goal of these two is the end of the job.
  StatusOr<PhaseResult> Split();
  StatusOr<PhaseResult> Move();
  // Kills a node that does not lead the directory. The goal is a leader for every shard.
  StatusOr<PhaseResult> Lose();
  // Lets the balancer replace the lost node's replicas. The goal is the first replacement.
  StatusOr<PhaseResult> Repair();

  // The directory as its leader has it.
  std::shared_ptr<const DirectoryImage> Image() const;
  // The replicas that the directory still places on the lost node.
  int ReplicasOnLostNode() const;

 private:
  using Condition = std::function<bool()>;

  Status Await(const std::string& what, const Condition& condition);
  // Calls `step` every 50 ms. The goal is reached when it first returns true.
  StatusOr<PhaseResult> Measure(const std::string& goal, const Condition& step);
  StatusOr<PhaseResult> MeasureJob(const std::string& goal, DirectoryCall call);
  // The response has no value until the call has ended.
  std::shared_ptr<std::optional<DirectoryAnswer>> Call(DirectoryCall call);
  Status CreateKeyspace(const std::string& name, std::uint32_t shards);
  int DirectoryLeader() const;
  bool AllShardsLed() const;

  const Options options_;
  EventLoop loop_;
  SimNetwork network_;
  SimCluster cluster_;
  std::map<NodeId, int> machines_;
  NodeId lost_;
};

}  // namespace flotilla::sim
