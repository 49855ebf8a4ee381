// Command: one atomic write, encoded once and carried so from the gateway to the log.
//
// Format (version 1), all integers varints unless said otherwise:
//   u8 version=1 | u8 flags | keyspace | client fixed64, sequence, acknowledged_below (if flags&1)
//   | since fixed64 (if flags&2) | op count | ops
//   op: u8 kind | u8 condition | prefixed key | by kind: prefixed value, ttl_ms / - / prefixed end
//       | by condition: version fixed64 / prefixed value
//   With flags&4, from cluster version 10 on, kv/format/branch_codec.h follows the ops.
//   From cluster version 11 on, a put's kind may have 16 (lease and registered_at follow its
//   ttl_ms, as fixed64), 32 (keeps_value) and 64 (keeps_lease). flags&8 is
//   CommandView::reads_required. From cluster version 19 on, flags&16 is high_limits, and
//   from version 20 on, flags&32 is large_leases.
// A log entry's payload (kCommand) is a batch of commands:
//   u8 version=1 | first timestamp fixed64 | repeated prefixed command
// The commands take consecutive timestamps from the first on, as many each as TimestampsOf() says.
// From cluster version 16 on, the first timestamp may be zero. Such an untimed entry has only steps
// for which UntimedFloor() returns a value.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/status.h"
#include "base/types.h"
#include "kv/types/request.h"

namespace flotilla::kv {

// A decoded command; views into the encoded bytes.
struct CommandView {
  KeyspaceId keyspace = kDefaultKeyspace;
  Session session = {};
  std::vector<WriteOp> ops = {};

  // A command with predicates is a branching command (kv/types/branches.h). The group of its first
  // key evaluates it in one log entry, or refuses it for good with kTooLarge: if that group does
  // not hold all its keys, or if it exceeds a limit. The caller then runs a transaction instead.
  std::vector<Predicate> predicates = {};
  std::vector<BranchRead> reads = {};
  // Whether reads above kBranchReadBytesMax refuse the command. Otherwise they are left out.
  bool reads_required = false;
  // Whether its puts may take a lease beyond kLeasedKeysPerGroupMax.
  bool large_leases = false;
  // The same, and its range deletions may take kDeletedKeysMax keys instead of kBatchOpsMax. Only
  // release 0.19.0 sends it with such a deletion.
  bool high_limits = false;

  bool branches() const { return !predicates.empty(); }
};

// Calls `visit(span, written)` for all that the command may write, compare or read, in any branch,
// until that returns true. Returns whether it did.
template <class Visit>
bool AnySpan(const CommandView& command, Visit visit) {
  for (const WriteOp& op : command.ops) {
    if (visit(op.keys(), true)) return true;
  }
  for (const Predicate& predicate : command.predicates) {
    for (const Comparison& comparison : predicate.comparisons) {
      if (visit(comparison.keys, false)) return true;
    }
  }
  return std::ranges::any_of(
      command.reads, [&](const BranchRead& read) { return visit(KeySpan{read.key}, false); });
}

// Checks limits and shape: KEY_TOO_LARGE, VALUE_TOO_LARGE, BATCH_TOO_LARGE, BAD_RANGE, BAD_REQUEST.
Status ValidateCommand(const CommandView& command);

// Where an encoded command belongs: its keyspace and the key of its first operation. False when it
// is none; not all of it is looked at.
bool PeekCommand(std::string_view encoded, KeyspaceId& keyspace, std::string_view& first_key);

// Whether it deletes ranges, and so more than it names. False when it is no command.
bool DeletesRanges(std::string_view encoded);
// Whether it is a branching command with a comparison of a range.
bool ComparesRanges(std::string_view encoded);

// Appends the encoded form; the command must be valid.
void AppendCommand(std::string& out, const CommandView& command);
std::string EncodeCommand(const CommandView& command);

// BAD_REQUEST when the bytes are not a command. Clears and fills `command`, reusing its memory.
Status DecodeCommand(std::string_view bytes, CommandView& command);

// Builds an entry's payload.
class CommandBatchWriter {
 public:
  explicit CommandBatchWriter(Timestamp first);
  // Room for so many commands, of so many bytes in all.
  void Reserve(std::size_t commands, std::size_t bytes);
  void Add(std::string_view encoded_command);
  std::size_t count() const { return count_; }
  std::size_t bytes() const { return payload_.size(); }
  Bytes Finish() &&;
  // The same, with another timestamp than the constructor's. count() is zero afterwards.
  Bytes FinishAt(Timestamp first);

 private:
  std::string payload_;
  std::size_t count_ = 0;
};

// Reads an entry's payload command by command.
class CommandBatchReader {
 public:
  // DATA_DAMAGED when the payload is not a batch.
  static StatusOr<CommandBatchReader> Open(std::string_view payload);
  // False at the end.
  bool Next(std::string_view& encoded_command, Timestamp& timestamp);
  // Not OK when the bytes ran out in the middle.
  Status status() const;
  Timestamp first() const { return first_; }
  bool empty() const { return rest_.empty(); }  // no command is left

 private:
  CommandBatchReader() = default;
  std::string_view rest_;
  Timestamp first_;
  std::uint64_t next_ = 0;
  bool damaged_ = false;
};

}  // namespace flotilla::kv
