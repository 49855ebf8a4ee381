// Drills: faults under which the cluster must make progress while they last.
//
// Progress can only be demanded when nothing else is wrong, so a drill needs a healthy cluster at
// the newest cluster version. It runs the event loop itself and leaves the cluster whole. Each one
// returns what went wrong, or an empty string.
#pragma once

#include <cstdint>
#include <string>

#include "tests/sim/world/sim_cluster.h"

namespace flotilla::sim {

enum class CopyKind : std::uint8_t {
  kBeforeRestart,  // The original is stopped for the copy, and then started again.
  kBeforeWrites,   // The original keeps running, and makes more writes durable.
  kFresh,          // The copy starts at once, beside the original.
};

class Drills {
 public:
  Drills(EventLoop* loop, SimNetwork* network, SimCluster* cluster)
      : loop_(loop), network_(network), cluster_(cluster) {}

  // Cuts the link from one machine to another. Within 5 s every shard must commit writes, through
  // every node, and go on doing so; and both ends must report the link.
  std::string BreakLink(int from, int to, bool both_ways);

  // Starts a copy of a machine's data directory, in its place or beside it. The copy must end with
  // IDENTITY_CONFLICT and take no part in consensus, and the original must still be a member.
  std::string StartCopy(int machine, CopyKind kind, bool in_place);

 private:
  // Writes to every shard through every running node, until each has succeeded or `deadline` comes.
  std::string WriteEverywhere(MonoTime deadline);
  // Makes every running node's log grow, and lets its peers hear of that.
  std::string AdvanceLogs();
  bool Reports(int machine, ProblemKind kind) const;
  template <class Condition>
  bool Await(Condition condition, Duration within);

  EventLoop* const loop_;
  SimNetwork* const network_;
  SimCluster* const cluster_;
};

}  // namespace flotilla::sim
