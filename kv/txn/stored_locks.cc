#include "kv/txn/stored_locks.h"

#include <fmt/format.h>

#include <memory>
#include <utility>

#include "base/crc32c.h"
#include "base/planted.h"
#include "kv/format/txn_rows.h"

namespace flotilla::kv {
namespace {

// One row of the family.
struct Row {
  LockTag tag = LockTag::kLock;
  std::string_view key;
  TxnId txn;
  std::string_view value;
};

// Calls use(row), a Status, for each.
template <class Use>
Status ForEachRow(const Database& database, const std::string& path, Use use) {
  const std::unique_ptr<rocksdb::Iterator> rows =
      database.Iterate(rocksdb::ReadOptions(), database.locks());
  for (rows->SeekToFirst(); rows->Valid(); rows->Next()) {
    Row row;
    row.value = {rows->value().data(), rows->value().size()};
    if (!SplitLockRowKey({rows->key().data(), rows->key().size()}, row.tag, row.key, row.txn)) {
      return Error(Reason::kDataDamaged, fmt::format("{}: a lock is malformed", path));
    }
    RETURN_IF_ERROR(use(row));
  }
  return FromRocks(rows->status(), path);
}

bool LoadRow(const Row& row, Locks& locks) {
  switch (row.tag) {
    case LockTag::kLock: {
      LockValue lock;
      if (!DecodeLock(row.value, lock)) return false;
      lock.holder.txn = row.txn;
      locks.AddLock(row.key, lock.kind, lock.holder);
      return true;
    }
    case LockTag::kReceipt:
    case LockTag::kRange: {
      LockHolder holder;
      std::string_view end;
      if (!DecodeRangeLock(row.value, holder, end)) return false;
      holder.txn = row.txn;
      if (row.tag == LockTag::kRange) {
        locks.AddRange(row.key, end, holder);
      } else {
        locks.AddReceipt(row.key, holder);
      }
      return true;
    }
    case LockTag::kRangeIntent: {
      RangeIntent intent{.start = std::string(row.key)};
      if (!DecodeRangeIntent(row.value, intent)) return false;
      intent.holder.txn = row.txn;
      locks.SetRangeIntent(std::move(intent));
      return true;
    }
    case LockTag::kRecord: {
      TxnRecord record;
      if (!DecodeTxnRecord(row.value, record)) return false;
      locks.SetRecord(row.key, row.txn, std::move(record));
      return true;
    }
    case LockTag::kCommits: {
      TxnCommits commits;
      if (!DecodeCommits(row.value, commits)) return false;
      const Timestamp entry(row.txn.value());
      for (const auto& [txn, at] : commits.commits) {
        locks.AddCommit(entry, commits.valid_until_ms, txn, at);
      }
      locks.EndCommits(entry);
      return true;
    }
    case LockTag::kFence: {
      std::uint64_t valid_until_ms = 0;
      if (!DecodeFence(row.value, valid_until_ms)) return false;
      locks.SetFence(row.key, row.txn, valid_until_ms);
      return true;
    }
    case LockTag::kSeal: {
      std::uint64_t valid_until_ms = 0;
      if (!DecodeFence(row.value, valid_until_ms)) return false;
      locks.SetSeal(row.key, row.txn, valid_until_ms);
      return true;
    }
  }
  return false;
}

// Whether the row locks a range that ends after the key.
bool Reaches(const Row& row, std::string_view key) {
  if (RangeIntent intent; row.tag == LockTag::kRangeIntent)
    return DecodeRangeIntent(row.value, intent) && intent.end > key;
  LockHolder holder;
  std::string_view end;
  return row.tag == LockTag::kRange && DecodeRangeLock(row.value, holder, end) && end > key;
}

}  // namespace

Status LoadLocks(const Database& database, const std::string& path, Locks& locks) {
  Locks loaded;
  RETURN_IF_ERROR(ForEachRow(database, path, [&](const Row& row) {
    if (LoadRow(row, loaded)) return absl::OkStatus();
    return Error(Reason::kDataDamaged, fmt::format("{}: a lock is malformed", path));
  }));
  locks.Become(std::move(loaded));
  return absl::OkStatus();
}

Status RemoveLocksOutside(const Database& database, const std::string& path,
                          const ShardRange& range, rocksdb::WriteBatch& batch) {
  return ForEachRow(database, path, [&](const Row& row) {
    const bool everywhere = row.tag == LockTag::kCommits ||
                            (row.tag == LockTag::kSeal && !Planted(Plant::kSealNotSplit));
    if (everywhere || range.Contains(row.key)) return absl::OkStatus();
    rocksdb::Status done = batch.Delete(database.locks(), LockRowKey(row.tag, row.key, row.txn));
    if (done.ok() && row.key < range.start && Reaches(row, range.start)) {
      done = batch.Put(database.locks(), LockRowKey(row.tag, range.start, row.txn),
                       rocksdb::Slice(row.value.data(), row.value.size()));
    }
    return FromRocks(done, "removing a range");
  });
}

StatusOr<std::uint32_t> HashLocks(const Database& database, const std::string& path) {
  std::uint32_t crc = 0;
  RETURN_IF_ERROR(ForEachRow(database, path, [&](const Row& row) {
    crc = ExtendCrc32c(crc, LockRowKey(row.tag, row.key, row.txn));
    crc = ExtendCrc32c(crc, row.value);
    return absl::OkStatus();
  }));
  return crc;
}

Status CopyLocks(const Database& from, const std::string& path, const Database& to,
                 rocksdb::WriteBatch& batch) {
  return ForEachRow(from, path, [&](const Row& row) {
    return FromRocks(batch.Put(to.locks(), LockRowKey(row.tag, row.key, row.txn),
                               rocksdb::Slice(row.value.data(), row.value.size())),
                     "merging a group");
  });
}

}  // namespace flotilla::kv
