// The end of a branching command, after its operations. Counts and branches are varints.
//
//   predicate count | of each: branch | comparison count | comparisons
//   | branch of each operation | read count | of each: branch | prefixed key
//   comparison: u8 field | u8 orders, plus 8 for a range | prefixed key | prefixed end of a range
//       | prefixed value, or the number as fixed64
//   branch: 0 is the root. Predicate i has 2i+1 if it passes, and 2i+2 if it fails.
#pragma once

#include <string>

#include "base/coding.h"
#include "kv/format/command.h"

namespace flotilla::kv {

void AppendBranches(std::string& out, const CommandView& command);
// `command` must have its operations already. Returns false for malformed input.
bool ReadBranches(Reader& reader, CommandView& command);
// Whether it has few enough predicates, and each branch belongs to an earlier one.
bool BranchesAreWellFormed(const CommandView& command);

}  // namespace flotilla::kv
