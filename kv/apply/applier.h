// Applier: evaluates a group's commands and writes their effects, with the applied index, in
// atomic batches.
//
// It owns the state that only evaluation needs (sessions, recent changes, recent intents), and is
// the only writer of the locks, the applied state and the safe point. Evaluation changes that
// memory before the batch is written, so Reload() must follow a failed write. Control entries are
// applied by RangeOps, which writes through this class.
//
// Apply strand, unless a method says otherwise.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <utility>
#include <vector>

#include "kv/apply/applied_state.h"
#include "kv/apply/deletion_summary.h"
#include "kv/apply/followed_rows.h"
#include "kv/apply/index_writer.h"
#include "kv/apply/lease_index.h"
#include "kv/apply/sessions.h"
#include "kv/cache/change_index.h"
#include "kv/cache/change_table.h"
#include "kv/cache/read_caches.h"
#include "kv/cache/recent_intents.h"
#include "kv/engine/engine.h"
#include "kv/mvcc/safe_point.h"
#include "kv/txn/locks.h"

namespace flotilla::kv {

class Evaluator;

// Whether the entry is a control entry or an ingestion, which ApplyCommands() leaves to others.
bool IsAppliedAlone(const raft::Entry& entry);

class Applier {
 public:
  Applier(const StoreOptions& options, Engine& engine, ReadCaches& caches, Locks& locks,
          AppliedState& applied, SafePoint& safe_point);

  // Any thread. Store describes them.
  std::uint64_t next_expiry_ms() const { return next_expiry_ms_.load(); }
  std::uint64_t applied_commands() const { return applied_commands_.load(); }
  std::uint64_t session_count() const { return session_count_.load(); }
  // Any thread.
  ChangeIndex& change_index() { return change_index_; }
  const DeletionSummary& deletions() const { return deletions_; }

  // `listener` is called for each transaction that has released its last lock in this group.
  void OnUnlocked(std::function<void(TxnId)> listener) { on_unlocked_ = std::move(listener); }

  // Continues from the state of a database that was just opened. The range must be loaded.
  Status Start();
  // Replaces everything in memory with what the database holds. Does not move the applied index.
  Status Reload();
  // Gives the row listener, if there is one, all rows of its keyspace.
  Status ReportAllRows();

  // Applies the entries from `committed` up to the next that IsAppliedAlone(), and completes
  // their proposals. Moves `committed` past those that were applied, also if it then fails.
  Status ApplyCommands(std::vector<raft::AppliedEntry>& entries, std::size_t& committed);
  // Whether ApplyCommands() would apply all of these without waiting for the disk.
  bool CanApplyInline(const std::vector<raft::Entry>& entries) const;

  // Writes the batch together with the applied state as of `last`.
  Status Write(rocksdb::WriteBatch& batch, const raft::Entry& last);
  // Publishes `last` as applied. Call it after Write(), once the locks and the range match the
  // batch.
  Status FinishWrite(const rocksdb::WriteBatch& batch, const raft::Entry& last);
  // These two follow a change of the range. The first also reloads the index of leased keys.
  Status ReloadLocks();
  Status ReloadNextExpiry();
  // Follows rows of AddLeasedKey().
  Status ReloadLeasedKeys() { return leases_.Load(engine_.strand_database()); }
  // Versions at `timestamp` were added to the database without passing through this class.
  void ForgetRecentChanges(Timestamp timestamp) {
    changes_.Reset();
    change_index_.RaiseFloor(timestamp);
  }
  // See IndexWriter::Invalidate().
  Status InvalidateIndex(std::string_view from, rocksdb::WriteBatch& batch) {
    return index_.Invalidate(engine_.strand_database(), from, batch);
  }
  // Writes the next slice of the version index.
  Status BuildIndex();
  // Adds a merged group's locks, expiries, leased keys and sessions to the batch, and adopts its
  // time and safe point where they are later. Its versions must have been ingested.
  Status MergeFrom(const Engine& right, Timestamp last_timestamp, Timestamp safe_point,
                   rocksdb::WriteBatch& batch) ABSL_SHARED_LOCKS_REQUIRED(right.mutex());

  // See Store::StateHash().
  StatusOr<std::uint64_t> StateHash() const;
  std::uint64_t SessionsHash() const { return sessions_.Hash(); }
  // Only for a planted bug.
  void ForgetSessions() { sessions_.Clear(); }

 private:
  // Writes the evaluator's effects in one batch. `range` differs from the engine's at most in its
  // epoch.
  Status Commit(Evaluator& evaluator, const ShardRange& range, const raft::Entry& last);
  // Call it before an entry with commands is applied. `last` is the group's time.
  void BeginDeletionSummary(std::string_view payload, Timestamp last);
  FlushTracker::Commit CommitAt(raft::Index index) const;

  Engine& engine_;
  ReadCaches& caches_;
  Locks& locks_;
  AppliedState& applied_;
  SafePoint& safe_point_;
  RowListener* const listener_;
  std::function<void(TxnId)> on_unlocked_;

  FollowedRows followed_;
  Sessions sessions_;
  LeaseIndex leases_;
  IndexWriter index_;
  DeletionSummary deletions_{safe_point_};
  ChangeTable changes_;
  RecentIntents intents_;
  ChangeIndex change_index_;

  // No row of the expiry index lies before it. Zero: the index is empty, or the group is frozen.
  std::atomic<std::uint64_t> next_expiry_ms_{0};
  std::atomic<std::uint64_t> applied_commands_{0};
  std::atomic<std::uint64_t> session_count_{0};
};

}  // namespace flotilla::kv
