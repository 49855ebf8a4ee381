// Comparison: turns the digests of a group's replicas into a verdict on each of them.
//
// A replica differs where it is outside the strict majority of the replicas that were read. Where
// there is no such majority, the difference is recorded for all of them. Its memory is bounded by
// the number of replicas. Pure; one thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "node/verify/verification.h"

namespace flotilla {

class ReplicaComparison {
 public:
  // Further differences extend the last range.
  static constexpr std::size_t kRangesMax = 16;
  // By replica. A replica that lacks the row has no entry.
  using Digests = std::map<NodeId, std::uint64_t>;

  explicit ReplicaComparison(const std::set<NodeId>& members);

  // The replicas that have not been excluded.
  const std::set<NodeId>& active() const { return active_; }
  // Whether two replicas are left, or the only one that the group has.
  bool CanContinue() const { return active_.size() >= (replicas_.size() == 1 ? 1 : 2); }
  // DATA_DAMAGED makes the replica corrupt. Differences that were found before stay.
  void Exclude(NodeId node, const Status& why);

  // Compares one row of the active replicas. Rows of kKeys must come in the order of their keys.
  void Compare(StatePart part, std::string_view key, const Digests& digests);
  // The next rows of kKeys are equal on all active replicas.
  void SkipEqualKeys();

  // Call it after the last row, or once CanContinue() is false.
  std::vector<ReplicaReport> Reports() const;

 private:
  struct Record {
    Status excluded;
    bool outvoted = false;
    std::vector<ReplicaDifference> ranges;
    // The first key after the last range that had an equal row; empty if it is not known which.
    std::optional<std::string> equal_since;
    std::map<StatePart, ReplicaDifference> other_parts;

    void AddDifference(StatePart part, std::string_view key);
  };

  std::map<NodeId, Record> replicas_;
  std::set<NodeId> active_;
};

}  // namespace flotilla
