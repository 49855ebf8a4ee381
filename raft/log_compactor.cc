#include "raft/log_compactor.h"

#include <algorithm>
#include <optional>

#include "base/owed.h"
#include "base/planted.h"
#include "raft/core/compaction.h"

namespace flotilla::raft {
namespace {

// How long a group that a split has created keeps its log for a silent voter: 30 s by default.
constexpr int kLateVoterPolls = 150;

// True if the node's WAL is over its limit and this group holds the oldest part of it.
bool UnderWalPressure(Log& log, GroupId group) {
  const std::vector<GroupId> groups = log.Pressure();
  return std::ranges::contains(groups, group);
}

// The log cannot be truncated beyond the base of asynchronous replication, however much is flushed.
// Returns true if there is a base that cannot be renewed now: that needs its time and a majority.
bool BaseIsPinned(const Ahead& ahead, const CoreStatus& status) {
  if (!ahead.base()) return false;
  const auto active = std::ranges::count_if(status.followers, [](const FollowerProgress& follower) {
    return !follower.learner && follower.recently_active;
  });
  return !ahead.RenewalDue() || 2 * (active + 1) <= std::ssize(status.configuration.voters);
}

}  // namespace

LogCompactor::LogCompactor(World world, std::uint64_t compact_after_bytes,
                           const std::vector<LoggedEntry>& recovered)
    : world_(std::move(world)), compact_after_bytes_(compact_after_bytes) {
  for (const LoggedEntry& entry : recovered) log_bytes_ += entry.bytes;
  if (log_bytes_ > 0) write_sizes_.emplace_back(world_.core->last_index(), log_bytes_);
}

void LogCompactor::OnAppend(const std::vector<Entry>& entries) {
  std::uint64_t bytes = 0;
  for (const Entry& entry : entries) bytes += entry.payload.size();
  write_sizes_.emplace_back(entries.back().index, bytes);
  log_bytes_ += bytes;
}

void LogCompactor::OnLogReset() {
  log_bytes_ = 0;
  write_sizes_.clear();
}

void LogCompactor::Compact(UniqueFunction<void(StatusOr<Index>)> done) {
  flushing_ = true;
  // The request waits on the apply strand while writes are stalled.
  world_.pump->Post([this, owed = Owed<StatusOr<Index>>(std::move(done))]() mutable {
    world_.machine->Flush([this, hold = world_.mailbox->Hold(),
                           owed = std::move(owed)](StatusOr<Index> durable) mutable {
      world_.mailbox->Post([this, durable] {
        flushing_ = false;
        if (durable.ok()) {
          Truncate(std::min(*durable, world_.machine->durable()));
        } else if (!MayPass(durable.status())) {
          world_.on_fatal(Annotate(durable.status(), "flushing"));
        }
      });
      owed(std::move(durable));
    });
  });
}

void LogCompactor::CompactIfLarge() {
  polls_ = std::min(polls_ + 1, kLateVoterPolls);
  if (!world_.held_log->empty()) world_.held_log->Forget(world_.core->Status());
  if (flushing_ || log_bytes_ <= compact_after_bytes_ / 2) return;
  const Index durable = world_.machine->durable();
  if (log_bytes_ > compact_after_bytes_ && !BaseIsPinned(*world_.ahead, world_.core->Status()) &&
      TruncationLimit(AppliedAndCommitted()) > durable) {
    CompactAndRenewBase();
  } else {
    // Truncating what the state machine has flushed by itself costs nothing.
    Truncate(Planted(Plant::kReleasedBeforeFlush) ? world_.applied() : durable);
  }
}

void LogCompactor::CompactIfUseful() {
  if (flushing_) return;
  if (TruncationLimit(AppliedAndCommitted()) <= world_.core->Status().snapshot.index) return;
  if (BaseIsPinned(*world_.ahead, world_.core->Status())) {
    Truncate(world_.machine->durable());
  } else {
    CompactAndRenewBase();
  }
}

Index LogCompactor::AppliedAndCommitted() const {
  return std::min(world_.applied(), world_.committed());
}

void LogCompactor::CompactAndRenewBase() {
  Compact([this](const StatusOr<Index>&) {
    world_.mailbox->Post([this] { world_.ahead->Renew(LogIsFarTooLong()); });
  });
}

Index LogCompactor::TruncationLimit(Index durable) {
  const CoreStatus status = world_.core->Status();
  if (!MayCompactTo(status, durable)) return std::min(durable, status.snapshot.index);
  // A voter that applies a split late has all of the new group's data but this log. A snapshot
  // would send that data again, and make the voter late for the next split too.
  if (world_.held_log->VoterStartsLate(status, /*patient=*/polls_ < kLateVoterPolls) &&
      !UnderWalPressure(*world_.log, world_.group)) {
    return std::min(durable, status.snapshot.index);
  }
  // Live followers that lag a little catch up from the log rather than from a snapshot. A snapshot
  // in flight justifies a longer log, but not one that exceeds the node's limit.
  HeldLog::For held_for = HeldLog::For::kEveryone;
  if (LogIsFarTooLong()) {
    held_for = UnderWalPressure(*world_.log, world_.group) ? HeldLog::For::kNobody
                                                           : HeldLog::For::kReceivers;
  }
  const Index limit = world_.held_log->MayGo(durable, held_for, status);
  const bool stuck = limit <= status.snapshot.index && limit < durable;
  if (!stuck || !UnderWalPressure(*world_.log, world_.group)) return limit;
  // A follower responds but accepts no entries, perhaps because its disk is full. It must not fill
  // this node's disk too.
  return world_.held_log->MayGo(durable, HeldLog::For::kReceivers, status);
}

void LogCompactor::Truncate(Index durable) {
  const Index target = TruncationLimit(durable);
  const CoreStatus status = world_.core->Status();
  if (target <= status.snapshot.index || !MayCompactTo(status, target)) return;
  // The state machine may have installed a snapshot before the log has been reset to it.
  const std::optional<Term> term = world_.core->TermAt(target);
  if (!term || target > AppliedAndCommitted()) return;
  world_.core->Compacted(target);
  world_.log->Release(world_.group, target, *term);
  // A write that is truncated in part still counts in full.
  while (!write_sizes_.empty() && write_sizes_.front().first <= target) {
    log_bytes_ -= write_sizes_.front().second;
    write_sizes_.pop_front();
  }
}

}  // namespace flotilla::raft
