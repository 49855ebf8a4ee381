// Turns a committed range intent into tombstones, one step at a time. On the apply strand.
#pragma once

#include <optional>
#include <string>

#include "kv/apply/evaluator.h"
#include "kv/txn/locks.h"

namespace flotilla::kv {

// Deletes the next keys of the intent that lie in the group's `range`. All replicas choose the same
// keys. Returns the key at which the next step begins, or nothing if none is left.
std::optional<std::string> DeleteNextKeys(const RangeIntent& intent, Timestamp commit,
                                          const ShardRange& range, const Locks& locks,
                                          Evaluator& versions);

}  // namespace flotilla::kv
