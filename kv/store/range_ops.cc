#include "kv/store/range_ops.h"

#include <fmt/format.h>

#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>
#include <variant>

#include "base/coding.h"
#include "base/planted.h"
#include "kv/engine/file_ops.h"
#include "kv/format/key_codec.h"
#include "kv/mvcc/expiry_index.h"
#include "kv/store/merge.h"
#include "kv/store/split.h"
#include "kv/txn/stored_locks.h"

namespace flotilla::kv {
namespace {

// In `meta` of a group that a split created: its id, fixed64. A child inherits its parent's row.
constexpr char kBornKey[] = "born";

// Whether another keyspace may still ask this group about a transaction: its record is there and a
// part here, or the reverse. Transactions within one keyspace are dropped with it.
bool HasCrossKeyspaceTransactions(const Locks& locks) {
  if (!locks.in_use()) return false;
  for (const Obstacle& held : locks.Holders(SIZE_MAX)) {
    if (KeyspaceOf(held.key) != KeyspaceOf(held.holder.anchor)) return true;
  }
  for (const auto& [anchor, txn] : locks.UnresolvedBefore(UINT64_MAX, SIZE_MAX)) {
    const std::optional<TxnRecord> record = locks.Record(anchor, txn);
    if (!record) continue;
    for (const TxnPart& part : record->parts) {
      if (KeyspaceOf(anchor) != KeyspaceOf(part.first)) return true;
    }
  }
  return false;
}

}  // namespace

RangeOps::RangeOps(const StoreOptions& options, Engine& engine, ReadCaches& caches,
                   const Locks& locks, const AppliedState& applied, Applier& applier,
                   SizeTracker& sizes, Flusher& flusher, EngineOf engine_of)
    : options_(options),
      engine_(engine),
      caches_(caches),
      locks_(locks),
      applied_(applied),
      applier_(applier),
      sizes_(sizes),
      flusher_(flusher),
      engine_of_(engine_of) {}

Status RangeOps::Apply(raft::AppliedEntry& applied) {
  const raft::Entry& entry = applied.entry;
  ASSIGN_OR_RETURN(const ControlCommand command, DecodeControl(entry.payload.view()));
  const raft::Configuration configuration = applied_.mark().configuration;
  const GroupState state{
      .simple_configuration = !configuration.joint() && configuration.learners_next.empty(),
      .transactions =
          std::holds_alternative<Close>(command.change) && HasCrossKeyspaceTransactions(locks_)};
  const ShardRange before = engine_.strand_range();
  ControlResult result = Evaluate(command, options_.group, before, state);
  result.index = entry.index;
  const bool applies = result.outcome == ControlOutcome::kApplied;
  const Split* const split = applies && IsMember() ? std::get_if<Split>(&command.change) : nullptr;
  const Absorb* const merge = applies ? std::get_if<Absorb>(&command.change) : nullptr;
  rocksdb::WriteBatch batch;
  if (split != nullptr) {
    RETURN_IF_ERROR(CreateChild(*split));
  } else if (merge != nullptr) {
    RETURN_IF_ERROR(MergeRight(*merge, batch));
  } else if (!before.Covers(result.range)) {
    // The range grows. Files are dropped one by one, which may have uncovered old rows there.
    RETURN_IF_ERROR(RemoveOutside(before, batch));
  }
  RETURN_IF_ERROR(ChangeRange(result.range, entry, batch));
  if (merge != nullptr) RETURN_IF_ERROR(applier_.ReportAllRows());
  if (split != nullptr && options_.on_split) options_.on_split(split->child);
  if (applied.proposal) static_cast<ControlProposal&>(*applied.proposal).Complete(result);
  return absl::OkStatus();
}

bool RangeOps::IsMember() const {
  return !options_.self || applied_.mark().configuration.Contains(options_.self);
}

Status RangeOps::CreateChild(const Split& split) {
  if (!options_.directory_of) {
    return Error(Reason::kInternal,
                 fmt::format("{}: no directory is configured for the new group {}", engine_.path(),
                             split.child.value()));
  }
  return CreateChildDirectory(engine_, flusher_, options_.directory_of(split.child),
                              ChildRange(split, engine_.strand_range()));
}

Status RangeOps::MergeRight(const Absorb& merge, rocksdb::WriteBatch& batch) {
  if (!IsMember()) {
    return Error(Reason::kInternal,
                 fmt::format("{}: node {} is not a member of this group, so it cannot apply the "
                             "merge of group {}; it should have received a snapshot instead",
                             engine_.path(), options_.self.value(), merge.right.value()));
  }
  const std::shared_ptr<Store> store = options_.store_of ? options_.store_of(merge.right) : nullptr;
  if (store == nullptr) {
    return Error(Reason::kInternal,
                 fmt::format("{}: cannot merge group {}: this node has no replica of it",
                             engine_.path(), merge.right.value()));
  }
  // A memtable must not overlap the ingested files.
  RETURN_IF_ERROR(flusher_.FlushAndWait());
  RETURN_IF_ERROR(RemoveTree(engine_.env(), engine_.directory().taking()));
  store->MeasureSizes();  // takes the right group's mutex itself
  const Engine& right = engine_of_(*store);
  const ReaderMutexLock lock(right.mutex());
  RETURN_IF_ERROR(right.CheckOpen());
  RETURN_IF_ERROR(CheckFrozenForMerge(right, merge));
  RETURN_IF_ERROR(IngestVersions(engine_, right, store->Sizes().disk_bytes));
  return applier_.MergeFrom(right, store->last_timestamp(), store->safe_point(), batch);
}

Status RangeOps::ChangeRange(const ShardRange& range, const raft::Entry& entry,
                             rocksdb::WriteBatch& batch) {
  const ShardRange before = engine_.strand_range();
  if (range == before) {
    // Without the mutex, which the left neighbour may hold for the whole of a merge.
    RETURN_IF_ERROR(applier_.Write(batch, entry));
    return applier_.FinishWrite(batch, entry);
  }
  const bool bounds_change = range.start != before.start || range.end != before.end;
  if (bounds_change) RETURN_IF_ERROR(RemoveOutside(range, batch));
  if (!before.Covers(range)) {
    RETURN_IF_ERROR(
        applier_.InvalidateIndex(range.start < before.start ? range.start : before.end, batch));
  }
  RETURN_IF_ERROR(
      FromRocks(batch.Put(engine_.strand_database().meta(), kRangeKey, EncodeShardRange(range)),
                "changing the range"));
  {
    const WriterMutexLock lock(engine_.mutex());
    RETURN_IF_ERROR(applier_.Write(batch, entry));
    // Cached rows outside the range are never served, but they are stale if that part returns.
    if (!before.Covers(range) && !Planted(Plant::kOldRowsComeBack)) caches_.Forget();
    RETURN_IF_ERROR(applier_.ReloadLocks());
    engine_.SetRange(range);
  }
  RETURN_IF_ERROR(applier_.FinishWrite(batch, entry));
  RETURN_IF_ERROR(applier_.ReloadNextExpiry());
  if (bounds_change) {
    ScheduleFileDrop(entry.index);
    sizes_.MeasureOnStrand();
  }
  // Other groups wait until a crash can no longer undo this split or freeze.
  return engine_.TryFlush();
}

Status RangeOps::RemoveOutside(const ShardRange& range, rocksdb::WriteBatch& batch) const {
  const Database& database = engine_.strand_database();
  RETURN_IF_ERROR(database.RemoveOutside(range, batch));
  RETURN_IF_ERROR(RemoveLocksOutside(database, engine_.path(), range, batch));
  RETURN_IF_ERROR(RemoveLeasedKeysOutside(database, range, batch));
  return RemoveExpiriesOutside(database, range, batch);
}

void RangeOps::DropFilesIfDue() {
  if (!FileDropIsDue()) return;
  drop_files_at_ = raft::Index();
  engine_.strand_database().DropFilesOutside(engine_.strand_range());
}

Status RangeOps::FinishBirth() {
  const std::string path = engine_.directory().birth();
  ASSIGN_OR_RETURN(const std::optional<ShardRange> range, ReadBirthFile(engine_.env(), path));
  if (!range) return absl::OkStatus();
  Database& database = engine_.strand_database();
  std::string self;
  AppendFixed64(self, options_.group.value());
  ASSIGN_OR_RETURN(const std::optional<std::string> born,
                   database.ReadMeta(kBornKey, engine_.path()));
  if (born == self && !Planted(Plant::kBirthRepeated)) {
    return FromRocks(engine_.env().DeleteFile(path), path);
  }
  database.DropFilesOutside(*range);
  // The child keeps its parent's configuration and time.
  RETURN_IF_ERROR(applier_.Reload());
  rocksdb::WriteBatch batch;
  RETURN_IF_ERROR(RemoveOutside(*range, batch));
  RETURN_IF_ERROR(FromRocks(batch.Put(database.meta(), kRangeKey, EncodeShardRange(*range)), path));
  RETURN_IF_ERROR(FromRocks(batch.Put(database.meta(), kBornKey, self), path));
  if (Planted(Plant::kSessionsNotSplit)) {
    const std::unique_ptr<rocksdb::Iterator> sessions =
        database.Iterate(rocksdb::ReadOptions(), database.meta());
    for (sessions->Seek("s"); sessions->Valid() && sessions->key()[0] == 's'; sessions->Next()) {
      RETURN_IF_ERROR(FromRocks(batch.Delete(database.meta(), sessions->key()), path));
    }
  }
  raft::Entry first;
  first.term = raft::Term(1);
  first.index = raft::Index(1);
  RETURN_IF_ERROR(applier_.Write(batch, first));
  engine_.flushes().NoteUnloggedWrite(database.db().GetLatestSequenceNumber());
  return absl::OkStatus();
}

}  // namespace flotilla::kv
