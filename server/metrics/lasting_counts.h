// LastingCounts: what the groups of a node have counted, those that have left it included.
//
// Prometheus takes a counter that falls for one that began anew, and its rate jumps. A group's
// counts go with its replica; here they stay, as they were when somebody last asked.
#pragma once

#include <algorithm>
#include <chrono>
#include <map>
#include <mutex>
#include <utility>
#include <vector>

#include "node/node.h"

namespace flotilla {

class LastingCounts {
 public:
  struct Counts {
    double commands = 0;  // applied
    double vacuums = 0;
    double vacuum_seconds = 0;
    double collected = 0;  // versions
    double write_stalls = 0;
  };

  // Of all that were ever here. Any thread.
  Counts Sum(const std::vector<GroupInfo>& groups) {
    std::lock_guard lock(mutex_);
    for (auto& [id, one] : groups_) one.was_here = std::exchange(one.here, false);
    for (const GroupInfo& group : groups) {
      const Counts now{.commands = static_cast<double>(group.counts.applied_commands),
                       .vacuums = static_cast<double>(group.vacuum.runs),
                       .vacuum_seconds = InSeconds(group.vacuum.took_total),
                       .collected = static_cast<double>(group.counts.versions_collected),
                       .write_stalls = static_cast<double>(group.counts.write_stalls)};
      Group& one = groups_[group.group];
      one.here = true;
      // It is back, as a replica of its own.
      if (!one.was_here && now.commands < one.newest.commands) {
        one.before = Added(one.before, std::exchange(one.newest, Counts()));
      }
      // Whoever asked later may have been served first.
      one.newest = {.commands = std::max(one.newest.commands, now.commands),
                    .vacuums = std::max(one.newest.vacuums, now.vacuums),
                    .vacuum_seconds = std::max(one.newest.vacuum_seconds, now.vacuum_seconds),
                    .collected = std::max(one.newest.collected, now.collected),
                    .write_stalls = std::max(one.newest.write_stalls, now.write_stalls)};
    }
    Counts sum;
    for (const auto& [id, one] : groups_) sum = Added(Added(sum, one.before), one.newest);
    return sum;
  }

 private:
  struct Group {
    Counts before;  // of earlier replicas
    Counts newest;
    bool here = false;
    bool was_here = false;
  };
  static Counts Added(const Counts& a, const Counts& b) {
    return {.commands = a.commands + b.commands,
            .vacuums = a.vacuums + b.vacuums,
            .vacuum_seconds = a.vacuum_seconds + b.vacuum_seconds,
            .collected = a.collected + b.collected,
            .write_stalls = a.write_stalls + b.write_stalls};
  }

  std::mutex mutex_;
  std::map<GroupId, Group> groups_;
};

}  // namespace flotilla
