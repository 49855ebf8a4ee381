// When a group's writes are answered: a policy of its keyspace, or its own.
//
// Place in the picture: the directory has it with the keyspace or the shard; the node tells the
// replica that leads (Replica::SetReplication), which alone goes by it. Followers and the log know
// nothing of it.
#pragma once

#include <cstdint>

#include "base/clock.h"

namespace flotilla {

enum class ReplicationMode : std::uint8_t {
  kSync = 1,   // a majority of the voters has the write on disk
  kAsync = 2,  // the leader has it on its own disk; the others follow
};

// How far the followers of an asynchronous group may fall behind: what is lost at most when its
// leader dies. Each bound holds by itself; 0: none.
struct LagBound {
  Duration time{std::chrono::seconds(1)};
  std::uint64_t bytes = 64 << 20;
  std::uint64_t entries = 0;
  // At the bound writes are refused (LAG_BOUND_REACHED) instead of waiting.
  bool refuse = false;

  bool operator==(const LagBound&) const = default;
};

struct ReplicationPolicy {
  ReplicationMode mode = ReplicationMode::kSync;
  LagBound lag_max;  // of kAsync

  bool asynchronous() const { return mode == ReplicationMode::kAsync; }
  bool operator==(const ReplicationPolicy&) const = default;
};

}  // namespace flotilla
