// As of when a replica may answer a read that any replica may answer.
//
// Pure: no clock, no state.
#pragma once

#include <optional>

#include "base/clock.h"
#include "base/types.h"

namespace flotilla {

// What a replica has.
struct ReplicaState {
  // Of the newest entry that is applied: entries have rising timestamps, so that it has all before.
  Timestamp applied;
  // It has everything up to here as well (closed_times.h).
  Timestamp closed;
  // And with it all that had been acknowledged so long ago; none: nobody has said.
  std::optional<Duration> age = {};
};

// What a read asks for.
struct MomentWanted {
  Timestamp as_of = {};                      // exactly then; zero: any moment that
  Timestamp seen = {};                       // is not before this one, and
  Duration staleness_max = Duration::max();  // lacks nothing that was acknowledged so long ago
};

// Nothing: the replica has no such moment yet.
std::optional<Timestamp> MomentFor(const MomentWanted& wanted, const ReplicaState& state);

}  // namespace flotilla
