// VerifyWatch: has random nodes compare the replicas of random groups, several at a time, and
// interrupts some of the checks. It also overwrites, deletes and expires keys of its own, so that
// the replicas hold different garbage.
//
// It checks that no replica is ever reported as different or corrupt, by these checks or by the
// automatic ones, and that after healing every group can be checked completely.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/task.h"
#include "tests/sim/world/sim_cluster.h"

namespace flotilla::sim {

class VerifyWatch {
 public:
  VerifyWatch(EventLoop* loop, SimCluster* cluster, std::uint64_t seed);
  ~VerifyWatch() { process_.Stop(); }

  // It writes to the default keyspace; with `ttls`, also keys that expire.
  void Start(bool ttls);
  // Stops the writes, checks each group until that has been complete once, and then ends.
  void End() { ended_ = true; }
  bool idle() const { return running_ == 0; }

  // The checks that left out no replica, and those that compared only some.
  std::uint64_t complete() const { return complete_; }
  std::uint64_t partial() const { return partial_; }
  const std::string& failure() const { return failure_; }
  // The last reason for an incomplete check, for a run that makes no progress.
  std::string Describe() const { return ended_ && !idle() ? "\n    verify: " + last_gap_ : ""; }

 private:
  Task<> RunChecks();
  Task<> RunWrites(bool ttls);
  Task<> Check(int node, GroupId group);
  void Judge(const VerifyReport& report);
  std::optional<int> AnyNode();

  SimCluster* const cluster_;
  Random random_;
  SimProcess process_;
  const std::unique_ptr<Strand> strand_;
  TaskScope scope_;
  bool ended_ = false;
  int running_ = 0;
  // The groups that were checked completely after End().
  std::set<GroupId> finished_;
  std::uint64_t complete_ = 0;
  std::uint64_t partial_ = 0;
  std::string last_gap_;
  std::string failure_;
};

}  // namespace flotilla::sim
