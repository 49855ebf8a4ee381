// LogCompactor: tracks the size of a group's log, flushes the state machine, and truncates the log.
//
// Called on the group's raft strand.
//
// Invariants:
// - The log is truncated only up to an index that is committed, applied, and durable in the state
//   machine.
// - Entries that a follower still needs are kept, within the limits of HeldLog.
// - The compactor starts no flush of its own for entries that would have to be kept anyway.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <utility>
#include <vector>

#include "base/function.h"
#include "base/status.h"
#include "raft/ahead.h"
#include "raft/apply_pump.h"
#include "raft/core/core.h"
#include "raft/held_log.h"
#include "raft/log/log.h"
#include "raft/mailbox.h"
#include "raft/state_machine.h"

namespace flotilla::raft {

class LogCompactor {
 public:
  // The pointers stay valid while the group runs.
  struct World {
    GroupId group;
    Core* core = nullptr;
    Log* log = nullptr;
    StateMachine* machine = nullptr;
    HeldLog* held_log = nullptr;
    Ahead* ahead = nullptr;
    ApplyPump* pump = nullptr;
    Mailbox* mailbox = nullptr;
    // The group's indexes. With asynchronous replication, applied may exceed committed.
    std::function<Index()> applied;
    std::function<Index()> committed;
    std::function<void(const Status&)> on_fatal;
  };

  // `recovered` is the log that the core was created with.
  LogCompactor(World world, std::uint64_t compact_after_bytes,
               const std::vector<LoggedEntry>& recovered);

  // An upper bound of the payload bytes in the log.
  std::uint64_t log_bytes() const { return log_bytes_; }
  // These entries, at least one, are being written to the log.
  void OnAppend(const std::vector<Entry>& entries);
  // A snapshot has replaced the whole log.
  void OnLogReset();

  // Flushes the state machine and then truncates the log. `done` gets the state machine's durable
  // index, on any thread.
  void Compact(UniqueFunction<void(StatusOr<Index>)> done);
  // Compacts if the log has grown beyond `compact_after_bytes`. Called periodically.
  void CompactIfLarge();
  // Compacts a log of any size, if that would remove entries.
  void CompactIfUseful();

 private:
  Index AppliedAndCommitted() const;
  bool LogIsFarTooLong() const { return log_bytes_ >= 4 * compact_after_bytes_; }
  void CompactAndRenewBase();
  // Returns how far the log could be truncated if the state machine were durable up to `durable`.
  Index TruncationLimit(Index durable);
  void Truncate(Index durable);

  const World world_;
  const std::uint64_t compact_after_bytes_;
  std::uint64_t log_bytes_ = 0;
  // The last index and the payload bytes of each write that is still in the log.
  std::deque<std::pair<Index, std::uint64_t>> write_sizes_;
  bool flushing_ = false;
  // Counts the calls of CompactIfLarge(), up to the limit of the wait for a silent voter.
  int polls_ = 0;
};

}  // namespace flotilla::raft
