// RangeIntents: the range deletions that are prepared in one group. See kv/txn/README.md.
//
// A part of Locks, whose mutex guards it. There are few, so every lookup walks all of them.
#pragma once

#include <absl/functional/function_ref.h>

#include <optional>
#include <string_view>
#include <vector>

#include "kv/txn/obstacle.h"
#include "kv/types/txn_types.h"

namespace flotilla::kv {

class RangeIntents {
 public:
  struct Entry {
    RangeIntent intent;
    // It is resolved, and only readers still see it.
    bool leaving = false;
  };
  using Filter = absl::FunctionRef<bool(const Entry&)>;

  const std::vector<Entry>& entries() const { return entries_; }
  // Null unless the transaction has one that begins there, and is not leaving.
  const RangeIntent* Find(std::string_view start, TxnId txn) const;
  // One of those that pass the filter and cover the key.
  std::optional<Obstacle> On(std::string_view key, Filter filter) const;
  // The first of those that pass the filter and overlap [start, end).
  std::optional<Obstacle> In(std::string_view start, std::string_view end, Filter filter) const;

  // It replaces the transaction's entry with the same start. Returns false if there was one.
  bool Set(RangeIntent intent);
  void MarkLeaving(std::string_view start, TxnId txn);
  // Removes the entries that are leaving, and returns the transaction of each.
  std::vector<TxnId> RemoveLeaving();

 private:
  // Ordered by start and transaction, so that all replicas resolve the same one next.
  std::vector<Entry> entries_;
};

}  // namespace flotilla::kv
