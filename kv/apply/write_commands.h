// WriteCommands: applies plain and branching commands (kv/format/command.h), each at most once.
//
// The evaluator has one for each log entry. Apply strand.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "kv/apply/branch_choice.h"
#include "kv/apply/evaluator.h"

namespace flotilla::kv {

class WriteCommands {
 public:
  WriteCommands(Evaluator& versions, const ShardRange& range, const Locks& locks,
                Sessions& sessions)
      : versions_(versions), range_(range), locks_(locks), sessions_(sessions) {}

  WriteResult Apply(const CommandView& command, Timestamp at);

 private:
  // How many of a command's keys the group holds.
  enum class Share : std::uint8_t { kNone, kSome, kAll };
  using LiveKeys = std::vector<std::pair<std::string, Evaluator::Newest>>;

  Share ShareOf(const CommandView& command);
  Share ShareOf(KeyspaceId keyspace, const KeySpan& span);
  // The result of a command that belongs to another group, or to several.
  WriteResult Redirect(const CommandView& command, Share share, Timestamp at) const;
  WriteResult Evaluate(const CommandView& command, Share share, Timestamp at);
  bool HasStaleRegistration(const CommandView& command, Timestamp at) const;
  // The result, if the leases of the puts that are taken refuse the command.
  std::optional<WriteResult> CheckLeases(const CommandView& command, const BranchChoice& choice,
                                         Timestamp at);
  WriteResult Write(const CommandView& command, const BranchChoice& choice, Timestamp at);
  // Adds the keys that a range deletion removes. It stops once there are more than `limit`.
  void AddDeleted(KeyspaceId keyspace, const WriteOp& op, Timestamp at, std::size_t limit,
                  LiveKeys& keys);

  Evaluator& versions_;
  const ShardRange& range_;
  const Locks& locks_;
  Sessions& sessions_;
  std::string key_;  // A reused buffer.
};

}  // namespace flotilla::kv
