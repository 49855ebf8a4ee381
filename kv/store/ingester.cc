#include "kv/store/ingester.h"

#include <rocksdb/sst_file_writer.h>

#include <memory>
#include <optional>
#include <utility>

#include "base/planted.h"
#include "base/timestamp.h"
#include "kv/engine/file_ops.h"
#include "kv/format/key_codec.h"
#include "kv/format/row_block.h"
#include "kv/format/version_codec.h"
#include "kv/mvcc/expiry_index.h"
#include "kv/mvcc/page_builder.h"
#include "kv/store/small_tables.h"

namespace flotilla::kv {
namespace {

// RocksDB does not recover from a full disk during an ingestion.
constexpr std::uint64_t kIngestSpareBytes = 256 << 10;

enum class KeyState : std::uint8_t { kFree, kTaken, kIngestedByThisEntry };

// `rows` is at or before the key's newest version. The result is the same on every replica, whether
// or not it has replaced an expired version with a tombstone. `own` is the version to write.
StatusOr<KeyState> StateOfKey(VersionIterator& rows, std::string_view key, Timestamp since,
                              Timestamp at, Timestamp own) {
  if (rows.Valid() && rows.key().compare(key) < 0) rows.Seek(key);
  RETURN_IF_ERROR(FromRocks(rows.status(), "reading the keys to restore"));
  if (!rows.Valid() || !rows.key().starts_with(key)) return KeyState::kFree;
  std::string_view encoded;
  Timestamp changed;
  VersionView version;
  if (!SplitVersionKey({rows.key().data(), rows.key().size()}, encoded, changed) ||
      !rows.Decode(version)) {
    return Malformed();
  }
  if (changed == own) return KeyState::kIngestedByThisEntry;
  if (Planted(Plant::kIngestOverwrites)) return KeyState::kFree;
  if (version.Exists(MillisecondsOf(at))) return KeyState::kTaken;
  if (version.expires_at_ms != 0)
    changed = Timestamp(version.expires_at_ms << kTimestampCounterBits);
  return changed > since ? KeyState::kTaken : KeyState::kFree;
}

// Adds the row as a put if it `exists`, and otherwise as a tombstone.
rocksdb::Status PutVersion(const Database& database, std::string_view version_key,
                           const BlockRow& row, bool exists, rocksdb::SstFileWriter& table) {
  const std::string header =
      VersionHeader(exists ? kPutVersion : kTombstoneVersion, exists ? row.expires_at_ms : 0,
                    /*transaction=*/0, exists ? row.metadata : KeyMetadata());
  const std::string_view value = exists ? row.value : std::string_view();
  rocksdb::Status status;
  ForEachRow(version_key, header, value, database.IsLarge(value),
             [&](std::string_view key, std::string_view first, std::string_view second) {
               if (status.ok()) status = table.Put(key, std::string(first).append(second));
             });
  return status;
}

Status AddToIndexes(const Database& database, std::string_view key, Timestamp version,
                    const BlockRow& row, rocksdb::WriteBatch& batch) {
  if (row.metadata.lease != 0)
    RETURN_IF_ERROR(AddLeasedKey(database, row.metadata.lease, key, batch));
  if (row.expires_at_ms == 0) return absl::OkStatus();
  std::string stored;
  AppendFixed64(stored, version.value());
  return FromRocks(batch.Put(database.meta(), ExpiryKey(row.expires_at_ms, key), stored),
                   "restoring an expiry");
}

bool IsIngestible(std::string_view block, std::string_view prefix) {
  std::string key(prefix);
  std::string user_key;
  std::string_view previous;
  for (Reader reader(block); !reader.empty();) {
    BlockRow row;
    KeyspaceId keyspace;
    if (!ReadBlockRow(reader, row) || row.key <= previous) return false;
    key.replace(prefix.size(), std::string::npos, row.key);
    if (!DecodeKey(key, keyspace, user_key)) return false;
    previous = row.key;
  }
  return true;
}

}  // namespace

Status Ingester::Apply(raft::AppliedEntry& applied) {
  const raft::Entry& entry = applied.entry;
  ASSIGN_OR_RETURN(CommandBatchReader reader, CommandBatchReader::Open(entry.payload.view()));
  std::string_view encoded;
  Timestamp at;
  TxnCommand command;
  reader.Next(encoded, at);
  RETURN_IF_ERROR(DecodeTxnCommand(encoded, command));
  rocksdb::WriteBatch batch;
  WriteResult result{.outcome = WriteOutcome::kWrongShard, .timestamp = at};
  if (!engine_.frozen()) {
    if (at <= applied_.last_timestamp()) {
      return Error(Reason::kDataDamaged,
                   "a log entry's timestamp is not greater than those of earlier entries");
    }
    ASSIGN_OR_RETURN(result, Evaluate(command, at, batch));
    applied_.set_last_timestamp(at);
  }
  const bool adds_index_rows = batch.Count() > 0;
  RETURN_IF_ERROR(applier_.Write(batch, entry));
  RETURN_IF_ERROR(applier_.FinishWrite(batch, entry));
  if (adds_index_rows) {
    RETURN_IF_ERROR(applier_.ReloadNextExpiry());
    RETURN_IF_ERROR(applier_.ReloadLeasedKeys());
  }
  if (applied.proposal) static_cast<WriteProposal&>(*applied.proposal).Complete({result});
  if (result.affected == 0) return absl::OkStatus();
  // A restore sends full blocks until it reaches the end of a shard.
  const std::string_view block = std::get<TxnIngest>(command.step).block;
  const bool last = ZSTD_getFrameContentSize(block.data(), block.size()) < kRowBlockBytes;
  if (const Status merged = MergeSmallTables(engine_, options_, last); !merged.ok()) {
    engine_.Warn(MessageOf(Annotate(merged, "merging restored tables")));
  }
  return absl::OkStatus();
}

StatusOr<WriteResult> Ingester::Evaluate(const TxnCommand& command, Timestamp at,
                                         rocksdb::WriteBatch& batch) {
  const auto& ingest = std::get<TxnIngest>(command.step);
  const auto refused = [at](WriteOutcome outcome) {
    return WriteResult{.outcome = outcome, .timestamp = at};
  };
  if (!engine_.strand_range().Contains(command.key)) return refused(WriteOutcome::kWrongShard);
  if (MillisecondsOf(at) > ingest.valid_until_ms) return refused(WriteOutcome::kTxnTooLate);
  const std::optional<std::string> block = DecompressBlock(ingest.block);
  if (!block || !IsIngestible(*block, command.key.substr(0, kKeyspaceBytes))) {
    return refused(WriteOutcome::kTxnAborted);
  }
  WriteResult result{.timestamp = at};
  // An intent could commit below the new version, and be hidden by it.
  if (auto obstacle =
          locks_.AgainstWriteIn(command.key, std::string(ingest.last) + '\0', TxnId())) {
    result.outcome = WriteOutcome::kLocked;
    result.obstacle = std::make_shared<const Obstacle>(*std::move(obstacle));
    return result;
  }
  const std::string directory = engine_.directory().taking();
  RETURN_IF_ERROR(CheckRoom(engine_.env(), engine_.path(), 2 * block->size() + kIngestSpareBytes));
  RETURN_IF_ERROR(flusher_.FlushAndWait());
  RETURN_IF_ERROR(RemoveTree(engine_.env(), directory));
  RETURN_IF_ERROR(FromRocks(engine_.env().CreateDir(directory), directory));
  const std::string path = directory + "/1.sst";
  Status status = BuildTable(command, *block, path, batch, result);
  if (status.ok()) status = applier_.InvalidateIndex(command.key, batch);
  if (status.ok() && result.affected > 0) status = AddTable(path);
  const Status removed = RemoveTree(engine_.env(), directory);
  RETURN_IF_ERROR(engine_.LocateCorruption(status));
  RETURN_IF_ERROR(removed);
  applier_.ForgetRecentChanges(result.timestamp);
  return result;
}

Status Ingester::BuildTable(const TxnCommand& command, std::string_view block,
                            const std::string& path, rocksdb::WriteBatch& batch,
                            WriteResult& result) {
  const Database& database = engine_.strand_database();
  const Timestamp at = result.timestamp;
  const Timestamp since(command.txn.value());
  rocksdb::ReadOptions reads;
  reads.total_order_seek = true;
  reads.fill_cache = false;
  const std::unique_ptr<VersionIterator> rows = database.IterateVersions(reads);
  rows->Seek(command.key);
  rocksdb::SstFileWriter table(rocksdb::EnvOptions(),
                               database.db().GetOptions(database.versions()));
  std::string key(command.key.substr(0, kKeyspaceBytes));
  BlockRow row;
  for (Reader reader(block); ReadBlockRow(reader, row);) {
    key.replace(kKeyspaceBytes, std::string::npos, row.key);
    if (key < command.key) continue;
    if (!engine_.strand_range().Contains(key)) {
      result.obstacle = std::make_shared<const Obstacle>(Obstacle{.key = key});
      break;
    }
    // A row that has expired becomes a deletion, so that every stored expiry is after `since`.
    const bool exists = row.ExistsAt(MillisecondsOf(at));
    const Timestamp version = exists && row.keeps_version ? std::min(row.timestamp, at) : at;
    ASSIGN_OR_RETURN(const KeyState state, StateOfKey(*rows, key, since, at, version));
    if (state == KeyState::kTaken) continue;
    if (exists) RETURN_IF_ERROR(AddToIndexes(database, key, version, row, batch));
    if (state == KeyState::kIngestedByThisEntry) continue;
    if (result.affected++ == 0) RETURN_IF_ERROR(FromRocks(table.Open(path), path));
    AppendVersionSuffix(key, version);
    RETURN_IF_ERROR(FromRocks(PutVersion(database, key, row, exists, table), path));
  }
  return result.affected > 0 ? FromRocks(table.Finish(), path) : absl::OkStatus();
}

Status Ingester::AddTable(const std::string& path) {
  RETURN_IF_ERROR(CheckRoom(engine_.env(), engine_.path(), kIngestSpareBytes));
  rocksdb::IngestExternalFileOptions options;
  options.move_files = true;
  options.write_global_seqno = false;
  const Database& database = engine_.strand_database();
  // No reader may find a cached row after another has found its successor in the table.
  const WriterMutexLock lock(engine_.mutex());
  caches_.Forget();
  return FromRocks(database.db().IngestExternalFile(database.versions(), {path}, options), path);
}

}  // namespace flotilla::kv
