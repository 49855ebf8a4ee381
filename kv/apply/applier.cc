#include "kv/apply/applier.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <span>

#include "base/check.h"
#include "base/coding.h"
#include "base/crc32c.h"
#include "base/planted.h"
#include "kv/apply/at_once.h"
#include "kv/apply/evaluator.h"
#include "kv/apply/point_reader.h"
#include "kv/format/key_codec.h"
#include "kv/mvcc/expiry_index.h"
#include "kv/mvcc/visible_rows.h"
#include "kv/store.h"
#include "kv/txn/stored_locks.h"

namespace flotilla::kv {

bool IsAppliedAlone(const raft::Entry& entry) {
  return entry.kind == raft::EntryKind::kControl ||
         (entry.kind == raft::EntryKind::kCommand && IsIngestBatch(entry.payload.view()));
}

Applier::Applier(const StoreOptions& options, Engine& engine, ReadCaches& caches, Locks& locks,
                 AppliedState& applied, SafePoint& safe_point)
    : engine_(engine),
      caches_(caches),
      locks_(locks),
      applied_(applied),
      safe_point_(safe_point),
      listener_(options.listener),
      followed_(options.followed),
      sessions_({.results_max = options.session_results_max,
                 .sessions_max = options.sessions_max,
                 .idle_ms_max = options.session_idle_ms_max}),
      change_index_(
          options.change_index_bytes, [this] { return applied_.last_timestamp(); },
          options.changed_value_bytes) {}

Status Applier::Start() {
  RETURN_IF_ERROR(Reload());
  const raft::Index index = applied_.mark().index;
  // In this order, so that the durable index never exceeds the applied one.
  applied_.Publish(index);
  engine_.flushes().Reset(CommitAt(index), engine_.strand_range());
  return absl::OkStatus();
}

Status Applier::Reload() {
  const Database& database = engine_.strand_database();
  ASSIGN_OR_RETURN(const AppliedRecord record, ReadAppliedRecord(database, engine_.path()));
  ForgetRecentChanges(record.last_timestamp);
  if (!Planted(Plant::kSessionsForgotten)) RETURN_IF_ERROR(sessions_.Load(database));
  session_count_.store(sessions_.size());
  applied_.Reset(record);
  safe_point_.Reset(record.safe_point);
  RETURN_IF_ERROR(deletions_.Load(database));
  RETURN_IF_ERROR(index_.Load(engine_.strand_database()));
  RETURN_IF_ERROR(ReloadLocks());
  return ReloadNextExpiry();
}

Status Applier::ReloadLocks() {
  RETURN_IF_ERROR(LoadLocks(engine_.strand_database(), engine_.path(), locks_));
  intents_.Clear();
  return leases_.Load(engine_.strand_database());
}

Status Applier::ReloadNextExpiry() {
  std::uint64_t next = 0;
  if (!engine_.frozen()) {
    ASSIGN_OR_RETURN(next, FirstExpiry(engine_.strand_database(), 0));
  }
  next_expiry_ms_.store(next);
  return absl::OkStatus();
}

Status Applier::ReportAllRows() {
  if (listener_ == nullptr) return absl::OkStatus();
  const Database& database = engine_.strand_database();
  rocksdb::ReadOptions options;
  options.total_order_seek = true;
  const std::unique_ptr<VersionIterator> rows = database.IterateVersions(options);
  ASSIGN_OR_RETURN(std::vector<RowChange> all, followed_.ReadAll(*rows));
  listener_->OnAllRows(std::move(all), applied_.last_timestamp());
  return absl::OkStatus();
}

bool Applier::CanApplyInline(const std::vector<raft::Entry>& entries) const {
  // A row listener may take any amount of time.
  if (listener_ != nullptr || engine_.frozen() || engine_.WriteMayWait()) return false;
  AtOnce at_once(engine_.strand_database(), caches_.rows, changes_, intents_, locks_);
  return std::all_of(entries.begin(), entries.end(), [&](const raft::Entry& entry) {
    return entry.kind == raft::EntryKind::kNoop ||
           (entry.kind == raft::EntryKind::kCommand &&
            at_once.Applies(entry.payload.view(), next_expiry_ms()));
  });
}

Status Applier::ApplyCommands(std::vector<raft::AppliedEntry>& entries, std::size_t& committed) {
  const Database& database = engine_.strand_database();
  std::size_t bytes = 0;
  std::size_t end = committed;
  for (; end < entries.size() && !IsAppliedAlone(entries[end].entry); ++end) {
    bytes += entries[end].entry.payload.size();
  }
  std::vector<std::vector<WriteResult>> results(end);
  while (committed < end) {
    std::size_t next = committed;
    Timestamp timestamp = applied_.last_timestamp();
    ShardRange range = engine_.strand_range();
    PointReader points(database, {caches_.rows, changes_}, engine_.resources().post_disk_read,
                       std::span(entries).subspan(committed, end - committed));
    Evaluator evaluator(database, points,
                        {caches_.rows, caches_.ranges, changes_, intents_, caches_.deleted},
                        engine_.strand_range(), sessions_, locks_, {leases_, deletions_, index_},
                        listener_ != nullptr ? &followed_ : nullptr);
    evaluator.Reserve(bytes);
    for (; next < end; ++next) {
      const raft::Entry& entry = entries[next].entry;
      CHECK_EQ(entry.index.value(), applied_.index().value() + (next - committed) + 1);
      if (entry.kind == raft::EntryKind::kConfiguration && applied_.NoteConfiguration(entry)) {
        ++range.epoch;
      }
      if (entry.kind != raft::EntryKind::kCommand) continue;
      if (range.frozen) {
        RETURN_IF_ERROR(Evaluator::RefuseBatch(entry.payload.view(), results[next]));
        continue;
      }
      ASSIGN_OR_RETURN(const bool needs_new_batch,
                       evaluator.MustStartAfresh(entry.payload.view(), next_expiry_ms()));
      if (needs_new_batch) break;
      BeginDeletionSummary(entry.payload.view(), timestamp);
      RETURN_IF_ERROR(engine_.LocateCorruption(
          evaluator.ApplyBatch(entry.payload.view(), results[next], timestamp)));
      sessions_.FinishEntry(timestamp, database, evaluator.batch());
      applied_commands_.fetch_add(results[next].size(), std::memory_order_relaxed);
      const std::uint64_t expiry = evaluator.earliest_expiry_ms();
      const std::uint64_t known = next_expiry_ms();
      if (expiry != 0 && (known == 0 || expiry < known)) next_expiry_ms_.store(expiry);
    }
    applied_.set_last_timestamp(timestamp);
    RETURN_IF_ERROR(Commit(evaluator, range, entries[next - 1].entry));
    for (; committed < next; ++committed) {
      if (!entries[committed].proposal) continue;
      static_cast<WriteProposal&>(*entries[committed].proposal)
          .Complete(std::move(results[committed]));
    }
  }
  return absl::OkStatus();
}

void Applier::BeginDeletionSummary(std::string_view payload, Timestamp last) {
  if (!engine_.resources().summarize_deletions->load(std::memory_order_relaxed)) return;
  if (last) return deletions_.Begin(last);
  // Watches may precede the first entry. A position from long before is of another keyspace.
  constexpr std::uint64_t kEmptyForMsMax = 7ull * 24 * 3600 * 1000;
  const StatusOr<CommandBatchReader> batch = CommandBatchReader::Open(payload);
  const std::uint64_t first_ms = batch.ok() ? MillisecondsOf(batch->first()) : 0;
  deletions_.Begin(
      TimestampAt(std::chrono::milliseconds(first_ms - std::min(first_ms, kEmptyForMsMax))));
}

Status Applier::Commit(Evaluator& evaluator, const ShardRange& range, const raft::Entry& last) {
  const Database& database = engine_.strand_database();
  const bool epoch_changes = range != engine_.strand_range();
  std::optional<ChangeIndex::Batch> changed;
  Status written = evaluator.Finish(change_index_, changed);
  if (written.ok() && epoch_changes) {
    written = FromRocks(evaluator.batch().Put(database.meta(), kRangeKey, EncodeShardRange(range)),
                        "commit");
  }
  if (written.ok() && changed) change_index_.Add(*std::move(changed));
  if (written.ok()) written = Write(evaluator.batch(), last);
  caches_.EndWrites(written.ok());
  std::vector<RowChange> followed = followed_.Take();
  RETURN_IF_ERROR(written);
  intents_.Settle();
  // Locks are released only now, so that a reader that finds no intent finds its version.
  for (const TxnId txn : locks_.Publish()) {
    if (on_unlocked_) on_unlocked_(txn);
  }
  if (epoch_changes) {
    const WriterMutexLock lock(engine_.mutex());
    engine_.SetRange(range);
  }
  if (!followed.empty()) listener_->OnRows(std::move(followed), applied_.last_timestamp());
  RETURN_IF_ERROR(FinishWrite(evaluator.batch(), last));
  RETURN_IF_ERROR(leases_.Settle(database));
  if (!evaluator.expired_some()) return absl::OkStatus();
  ASSIGN_OR_RETURN(const std::uint64_t next, FirstExpiry(database, next_expiry_ms()));
  next_expiry_ms_.store(next);
  return absl::OkStatus();
}

Status Applier::Write(rocksdb::WriteBatch& batch, const raft::Entry& last) {
  Database& database = engine_.strand_database();
  safe_point_.Advance(applied_.last_timestamp(), locks_.CompleteUpTo());
  RETURN_IF_ERROR(deletions_.AddToBatch(database, batch));
  RETURN_IF_ERROR(applied_.AddToBatch(database, last, safe_point_.value(), batch));
  if (Planted(Plant::kAppliedBeforeEffects)) {
    const std::string row = EncodeAppliedRow(last, applied_.last_timestamp(), safe_point_.value());
    rocksdb::WriteBatch early;
    RETURN_IF_ERROR(FromRocks(early.Put(database.meta(), kAppliedKey, row), "commit"));
    RETURN_IF_ERROR(database.Write(early));
    if (last.index.value() % 16 == 0 && engine_.RequestFlush().ok()) engine_.RunBackgroundWork();
  }
  return database.Write(batch);
}

Status Applier::FinishWrite(const rocksdb::WriteBatch& batch, const raft::Entry& last) {
  // Before the index is published, so that a flush for that index finds its commit.
  engine_.flushes().NoteCommit(CommitAt(last.index), engine_.strand_range());
  applied_.Publish(last.index);
  RETURN_IF_ERROR(engine_.NoteWritten(batch.GetDataSize()));
  session_count_.store(sessions_.size());
  return absl::OkStatus();
}

Status Applier::BuildIndex() {
  RETURN_IF_ERROR(engine_.PrepareToWrite());
  const StatusOr<std::size_t> bytes =
      index_.Build(engine_.strand_database(), {.range = engine_.strand_range(),
                                               .now = applied_.last_timestamp(),
                                               .safe_point = safe_point_.value()});
  RETURN_IF_ERROR(engine_.LocateCorruption(bytes.status()));
  engine_.flushes().NoteUnloggedWrite(engine_.strand_database().db().GetLatestSequenceNumber());
  return engine_.NoteWritten(*bytes);
}

FlushTracker::Commit Applier::CommitAt(raft::Index index) const {
  return {.sequence = engine_.strand_database().db().GetLatestSequenceNumber(),
          .index = index.value(),
          .safe_point = safe_point_.value().value(),
          .last_timestamp = applied_.last_timestamp().value()};
}

Status Applier::MergeFrom(const Engine& right, Timestamp last_timestamp, Timestamp safe_point,
                          rocksdb::WriteBatch& batch) {
  const Database& database = engine_.strand_database();
  changes_.Reset();  // it has not seen the ingested versions
  if (!Planted(Plant::kFeedIndexSurvivesMerge)) change_index_.RaiseFloor(last_timestamp);
  if (!Planted(Plant::kLocksNotMerged)) {
    RETURN_IF_ERROR(CopyLocks(right.database(), right.path(), database, batch));
  }
  RETURN_IF_ERROR(CopyExpiries(right.database(), database, batch));
  if (!Planted(Plant::kLeasedKeysNotMerged)) {
    RETURN_IF_ERROR(CopyLeasedKeys(right.database(), database, batch));
  }
  RETURN_IF_ERROR(deletions_.Absorb(right.database(), last_timestamp));
  Sessions sessions(sessions_.options());
  if (!Planted(Plant::kSessionsNotMerged)) RETURN_IF_ERROR(sessions.Load(right.database()));
  const Timestamp now = std::max(applied_.last_timestamp(), last_timestamp);
  sessions_.Absorb(sessions, now, database, batch);
  applied_.set_last_timestamp(now);
  safe_point_.RaiseTo(safe_point);
  return absl::OkStatus();
}

StatusOr<std::uint64_t> Applier::StateHash() const {
  RETURN_IF_ERROR(engine_.CheckOpenOnStrand());
  const Database& database = engine_.strand_database();
  const ShardRange& range = engine_.strand_range();
  std::uint32_t crc = 0;
  std::uint64_t rows_count = 0;
  const std::uint64_t now_ms = MillisecondsOf(applied_.last_timestamp());
  rocksdb::ReadOptions options;
  options.total_order_seek = true;
  const std::unique_ptr<VersionIterator> rows = database.IterateVersions(options);
  VisibleRows newest(*rows);
  for (rows->Seek(range.start); rows->Valid(); newest.Next()) {
    const std::string_view key(rows->key().data(), rows->key().size());
    std::string_view encoded;
    Timestamp timestamp;
    VersionView version;
    if (!SplitVersionKey(key, encoded, timestamp) || !rows->Decode(version)) {
      return Error(Reason::kDataDamaged, fmt::format("{}: a version is malformed", engine_.path()));
    }
    // An interrupted merge may have left rows beyond the range.
    if (!range.Contains(encoded)) break;
    if (!version.Exists(now_ms)) continue;
    ++rows_count;
    RETURN_IF_ERROR(rows->ReadValue(version));
    crc = ExtendCrc32c(ExtendCrc32c(crc, key), rows->stored());
  }
  RETURN_IF_ERROR(FromRocks(rows->status(), engine_.path()));
  std::string rest;
  AppendPrefixed(rest, EncodeShardRange(range));
  AppendFixed64(rest, sessions_.Hash());
  ASSIGN_OR_RETURN(const std::uint32_t locks, HashLocks(database, engine_.path()));
  AppendFixed32(rest, locks);
  ASSIGN_OR_RETURN(crc, HashLeasedKeys(database, crc));
  AppendFixed64(rest, applied_.last_timestamp().value());
  AppendFixed64(rest, applied_.index().value());
  rest += raft::EncodeConfiguration(applied_.mark().configuration);
  crc = ExtendCrc32c(crc, rest);
  return static_cast<std::uint64_t>(crc) << 32 | (rows_count & 0xffffffff);
}

}  // namespace flotilla::kv
