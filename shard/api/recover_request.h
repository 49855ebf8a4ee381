// The request to recover from the permanent loss of nodes (node/recovery/README.md).
#pragma once

#include <set>
#include <string>
#include <vector>

#include "base/function.h"
#include "base/status.h"
#include "base/types.h"

namespace flotilla {

namespace internal {
class RecoveryReport;
}

struct RecoverRequest {
  std::set<NodeId> dead = {};
  std::vector<std::string> dead_addresses = {};
  bool dry_run = false;
};

// Gets the outcome, and the report if that is OK. `repeated` says that the recovery had been
// completed before, and that the report is the one from then.
using RecoverDone =
    UniqueFunction<void(const Status&, const internal::RecoveryReport& report, bool repeated)>;

}  // namespace flotilla
