// BranchChoice: evaluates the predicates and reads of one command (kv/types/branches.h), before any
// of its writes. A plain command has only the root.
//
// Apply strand.
#pragma once

#include <bitset>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

#include "kv/apply/evaluator.h"

namespace flotilla::kv {

class BranchChoice {
 public:
  BranchChoice(Evaluator& versions, const CommandView& command, std::uint64_t now_ms)
      : versions_(versions), command_(command), now_ms_(now_ms) {}

  // Call it first. Returns false if the comparisons exceed kComparedBytesMax.
  bool Decide();
  bool Takes(Branch branch) const { return taken_[branch.code()]; }
  // See WriteResult::HasFailed().
  std::uint32_t failed_predicates() const { return failed_; }
  // The reads of the branches that are taken, or nothing if they exceed kBranchReadBytesMax.
  std::optional<std::vector<GetResult>> Read();

 private:
  bool Holds(const Comparison& comparison);

  Evaluator& versions_;
  const CommandView& command_;
  const std::uint64_t now_ms_;
  // By the branch's code.
  std::bitset<2 * kPredicatesMax + 1> taken_ = 1;
  std::uint32_t failed_ = 0;
  std::size_t compared_bytes_ = 0;
};

}  // namespace flotilla::kv
