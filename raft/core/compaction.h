// The rule that a host follows before it calls Core::Compacted().
#pragma once

#include "raft/core/core.h"

namespace flotilla::raft {

// A node that has received the log from its start knows no members before the first configuration
// entry. As leader it could send no snapshot in place of those entries, so it keeps them.
inline bool MayCompactTo(const CoreStatus& status, Index index) {
  return !status.snapshot.configuration.voters.empty() ||
         (!status.configuration.voters.empty() && index >= status.configuration_index);
}

}  // namespace flotilla::raft
