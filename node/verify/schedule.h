// VerifySchedule: decides when the groups on a node are due for their automatic check.
//
// Wall-clock time is cut into periods of one interval, shifted by a hash of the group. A group is
// due once a new period has begun. All nodes thus agree on the time without storing anything, the
// checks are spread over the interval, and frequent restarts do not postpone them for ever.
//
// Pure; one thread.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "base/stable_hash.h"
#include "base/types.h"

namespace flotilla {

class VerifySchedule {
 public:
  struct Time {
    MonoTime now;
    std::chrono::microseconds wall;
  };
  struct Hosted {
    GroupId group;
    bool leads = false;
  };

  // `interval` is positive. A node that has just started is left alone for 1/144 of it.
  VerifySchedule(Duration interval, MonoTime start)
      : interval_(interval), quiet_until_(start + interval / 144) {}

  // Returns a due group that this node leads. Unless NoteChecked() follows, the group is due again
  // after a sixteenth of the interval. `hosted` lists all groups on the node.
  std::optional<GroupId> TakeDue(const std::vector<Hosted>& hosted, Time time) {
    std::map<GroupId, State> groups;
    std::optional<GroupId> due;
    for (const auto& [group, leads] : hosted) {
      const std::int64_t period = PeriodOf(group, time);
      const auto known = groups_.find(group);
      const State& state = groups[group] =
          known != groups_.end() ? known->second : State{period, quiet_until_};
      if (!leads || state.checked_in == period || time.now < state.not_before) continue;
      if (!due || state.not_before < groups[*due].not_before) due = group;
    }
    if (due) groups[*due].not_before = time.now + interval_ / 16;
    groups_ = std::move(groups);
    return due;
  }

  // Any node has compared the group's replicas.
  void NoteChecked(GroupId group, Time time) {
    const auto known = groups_.find(group);
    if (known != groups_.end()) known->second.checked_in = PeriodOf(group, time);
  }

 private:
  struct State {
    std::int64_t checked_in = 0;
    MonoTime not_before;
  };

  std::int64_t PeriodOf(GroupId group, Time time) const {
    const std::uint64_t hash = StableHash(std::to_string(group.value()));
    const Duration shift(hash % static_cast<std::uint64_t>(interval_.count()));
    return (time.wall - shift) / interval_;
  }

  const Duration interval_;
  const MonoTime quiet_until_;
  std::map<GroupId, State> groups_;
};

}  // namespace flotilla
