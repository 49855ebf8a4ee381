// Evaluator: what commands do, given the state and the log alone.
//
// One object per call of Store::Apply. It reads the database as it was before the call and its own
// effects on top, and gathers everything into one WriteBatch. Most unconditional puts read nothing.
// Apply strand.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/functional/function_ref.h>
#include <rocksdb/iterator.h>
#include <rocksdb/write_batch.h>

#include <cstdint>
#include <forward_list>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/timestamp.h"
#include "kv/apply/deletion_summary.h"
#include "kv/apply/followed_rows.h"
#include "kv/apply/index_writer.h"
#include "kv/apply/lease_index.h"
#include "kv/apply/point_reader.h"
#include "kv/apply/sessions.h"
#include "kv/cache/change_index.h"
#include "kv/cache/change_table.h"
#include "kv/cache/deleted_runs.h"
#include "kv/cache/range_cache.h"
#include "kv/cache/recent_intents.h"
#include "kv/cache/row_cache.h"
#include "kv/engine/database.h"
#include "kv/format/command.h"
#include "kv/format/key_codec.h"
#include "kv/format/txn_command.h"
#include "kv/format/version_codec.h"
#include "kv/txn/locks.h"
#include "kv/types/shard_range.h"

namespace flotilla::kv {

class UserRange;

class Evaluator {
 public:
  // What a reader may find of what was read before.
  struct Caches {
    RowCache& rows;
    RangeCache& ranges;
    ChangeTable& changes;
    RecentIntents& intents;
    DeletedRuns& deleted;
  };
  // What is kept in step with the versions.
  struct Indexes {
    LeaseIndex& leases;
    DeletionSummary& deletions;
    const IndexWriter& versions;
  };
  // A command some of whose keys are not in `range` is refused as a whole, and leaves no trace.
  // `followed`: null when nobody listens.
  Evaluator(const Database& database, PointReader& points, const Caches& caches,
            const ShardRange& range, Sessions& sessions, Locks& locks, const Indexes& indexes,
            FollowedRows* followed);
  ~Evaluator();

  // Reserves memory for an entry's payload; a hint.
  void Reserve(std::size_t bytes);

  // True when keys are to expire with this entry, which is seen to with an empty batch only, or
  // when the batch has grown large: the caller then commits it and goes on with a fresh evaluator.
  // `next_expiry_ms` as the store has it: no row of the expiry index lies before.
  StatusOr<bool> MustStartAfresh(std::string_view payload, std::uint64_t next_expiry_ms);

  // All commands of an entry, in order; results as WriteProposal::Complete() takes them. Call
  // MustStartAfresh() for the entry before.
  Status ApplyBatch(std::string_view payload, std::vector<WriteResult>& results,
                    Timestamp& last_timestamp);

  // The same where the group is frozen: all are refused, and nothing changes, not even the time.
  static Status RefuseBatch(std::string_view payload, std::vector<WriteResult>& results);

  // After the last entry, once, while the entries' payloads are still there. The caches know what
  // is about to become visible from then on: tell them how it ended.
  // If `index` is active, `changed` gets the batch for it.
  Status Finish(const ChangeIndex& index, std::optional<ChangeIndex::Batch>& changed);
  // All that is to be written; the versions only after Finish().
  rocksdb::WriteBatch& batch() { return batch_; }
  // The earliest expiry among the keys written; 0: none had one.
  std::uint64_t earliest_expiry_ms() const { return earliest_expiry_ms_; }
  bool expired_some() const { return !expired_.empty(); }

  // ---- for the steps of transactions (kv/apply/txn_steps.h)
  // ------------------------------------------

  // Whether the key has a version from `at` on, be it a tombstone.
  bool HasVersionFrom(std::string_view encoded, Timestamp at) {
    return Read(encoded, false).timestamp >= at;
  }
  // When the key last changed; zero: never, as far as is known. A key that has expired has changed
  // then: whether that has been written down yet differs between replicas.
  // `limit`: of a change before, or at that time, no more is said than that.
  Timestamp LastChange(std::string_view encoded, Timestamp limit, Timestamp now) {
    if (IsUnchangedAfter(encoded, limit, now)) return limit;
    return Read(encoded, false).ChangedAt(MillisecondsOf(now));
  }
  // Zero: there is nothing at that time.
  Timestamp VersionAt(std::string_view encoded, Timestamp now) {
    const Newest newest = Read(encoded, false);
    return newest.Exists(MillisecondsOf(now)) ? newest.timestamp : Timestamp();
  }
  // The first key of [start, end) that has changed after the limit, and when it did last. `only`:
  // of those that are inside; null: of all.
  std::optional<std::pair<std::string, Timestamp>> ChangeAfter(Timestamp limit,
                                                               std::string_view start,
                                                               std::string_view end, Timestamp now,
                                                               const UserRange* only = nullptr);
  // What a transaction wrote, as a version of the key. The value stays until Finish().
  void WriteVersion(const TxnWrite& write, Timestamp commit, TxnId txn);
  // Rows of the `locks` family; those of intents are read again.
  void WriteLock(const std::string& row_key, std::string_view row);
  void WriteIntent(std::string row_key, std::string row);
  void RemoveLock(const std::string& row_key);
  // Of an intent that is about to be removed, one or the other. The row stays until Finish();
  // empty: there is none.
  std::string_view TakeIntent(const std::string& row_key);
  void DropIntent(const std::string& row_key) { caches_.intents.Take(row_key); }
  void Damaged(std::string_view what) { Check(rocksdb::Status::Corruption(std::string(what)), ""); }

  // ---- for plain and branching commands (kv/apply/write_commands.h) ----------------------------

  // The newest version of a key: in the batch, or else in the database.
  struct Newest {
    bool present = false;  // any version at all
    Timestamp timestamp;
    bool tombstone = false;
    std::uint64_t expires_at_ms = 0;
    std::string value;
    KeyMetadata metadata;
    bool by_transaction = false;

    // The lease under which the LeaseIndex has the key, or zero.
    std::uint64_t indexed_lease() const { return by_transaction ? 0 : metadata.lease; }
    bool Exists(std::uint64_t now_ms) const {
      return present && !tombstone && (expires_at_ms == 0 || expires_at_ms > now_ms);
    }
    Timestamp ChangedAt(std::uint64_t now_ms) const {
      const bool expired = expires_at_ms != 0 && expires_at_ms <= now_ms;
      return expired ? Timestamp(expires_at_ms << kTimestampCounterBits) : timestamp;
    }
  };

  Newest Read(std::string_view encoded, bool want_value);
  // Calls `visit(encoded, newest)` for the keys of the range that exist, until that returns true.
  // Returns whether it did. The order differs between replicas. `visit` must not write.
  bool AnyLiveKey(const UserRange& range, std::uint64_t now_ms, bool want_value,
                  absl::FunctionRef<bool(std::string_view, const Newest&)> visit);
  // AnyLiveKey() visits the keys that the batch has written first, and then the others in order.
  bool HasWritten(std::string_view encoded) { return Written().contains(encoded); }
  void Put(KeyspaceId keyspace, const WriteOp& op, Timestamp timestamp);
  // How many keys commands have attached to the lease.
  std::size_t CountLeasedKeys(std::uint64_t lease);
  // `expired_at_ms`: of a key that is gone since then; 0: it is deleted now.
  // `known` is the key's newest version, if the caller has read it.
  void Tombstone(std::string_view encoded, Timestamp timestamp, TxnId txn = {},
                 std::uint64_t expired_at_ms = 0, const Newest* known = nullptr);

 private:
  // A version to be written. They are sorted before they go into the batch: neighbours in a
  // memtable are found from each other faster than from its head.
  struct Row {
    std::uint32_t key_offset = 0;  // in keys_
    std::uint32_t key_size = 0;
    std::uint32_t header_offset = 0;  // in headers_
    std::uint32_t header_size = 0;
    Timestamp timestamp;
    std::string_view value;  // in the entry's payload, or in taken_
    // Only if the group has a version index.
    IndexWriter::Presence before = {};
    // Whether the row cache should get it even if it lacks the key.
    bool cached = false;
  };
  // By encoded key, the number of its last row.
  using RowsByKey = absl::btree_map<std::string, std::size_t, std::less<>>;

  std::string_view VersionKeyOf(const Row& row) const {
    return {keys_.data() + row.key_offset, row.key_size};
  }
  std::string_view EncodedKeyOf(const Row& row) const {
    return VersionKeyOf(row).substr(0, row.key_size - kTimestampBytes);
  }
  std::string_view HeaderOf(const Row& row) const {
    return {headers_.data() + row.header_offset, row.header_size};
  }
  // Whether the next of the sorted rows has the same key and timestamp.
  bool IsOverwritten(std::size_t row) const {
    return row + 1 < rows_to_write_.size() &&
           VersionKeyOf(rows_to_write_[row + 1]) == VersionKeyOf(rows_to_write_[row]);
  }
  // These two need sorted rows, and a row cache that has not seen them.
  ChangeIndex::Batch ChangedKeys(bool with_previous) const;
  // What the put of a command in this row replaces, if that is in memory and has no TTL.
  std::optional<ChangeIndex::Previous> FindPrevious(std::size_t row) const;
  // What this batch has written. It is put in order when somebody reads, which in most nobody does.
  const RowsByKey& Written();
  Newest ReadWritten(std::size_t number, bool want_value);

  // False: perhaps it has. Keys that expire do so without being written.
  bool IsUnchangedAfter(std::string_view encoded, Timestamp limit, Timestamp now);
  // Keys whose time has come by `now` become tombstones of that timestamp; so many of them at most.
  // Readers hide the rest by themselves.
  Status ExpireDue(Timestamp now, std::size_t slice_max);
  Status ApplyUntimed(CommandBatchReader& reader, std::vector<WriteResult>& results,
                      Timestamp& last_timestamp);
  void ReadAt(VersionIterator& rows, Newest& newest, bool want_value);
  void Take(Timestamp timestamp, std::string_view stored, Newest& newest, bool want_value);
  // For ranges of keys.
  VersionIterator& Rows();
  void AddRow(std::string_view encoded_key, Timestamp timestamp, std::string_view header,
              std::string_view value, const Newest& before);
  void Check(const rocksdb::Status& status, std::string_view what);
  // A key gets a value, or loses it.
  void AddPut(std::string_view encoded, Timestamp timestamp, std::uint64_t expires_at_ms, TxnId txn,
              std::string_view value, std::uint64_t lease = 0);

  const Database& database_;
  PointReader& points_;
  const Caches caches_;
  const ShardRange& range_;
  FollowedRows* const followed_;
  Sessions& sessions_;
  Locks& locks_;
  LeaseIndex& leases_;
  DeletionSummary& deletions_;
  const bool indexed_;
  rocksdb::WriteBatch batch_;
  std::vector<Row> rows_to_write_;
  std::vector<RangeCache::Write> range_writes_;
  std::string keys_;
  std::string headers_;
  std::size_t gathered_bytes_ = 0;  // of rows_to_write_, with keys and values
  std::unique_ptr<VersionIterator> rows_;
  RowsByKey written_;
  std::size_t rows_in_written_ = 0;   // the first so many of rows_to_write_
  std::uint64_t next_expiry_ms_ = 0;  // before the entry
  std::uint64_t earliest_expiry_ms_ = 0;
  std::vector<ChangeIndex::Entry> expired_;  // keys that have left the expiry index
  Status failure_;
  std::string key_;  // reused
  // The last key that was looked up in the database, and its version without the value. A command
  // reads its key several times, and the row cache has neither missing keys nor large values.
  std::optional<std::pair<std::string, Newest>> last_lookup_;
  CommandView command_;
  TxnCommand txn_command_;
  std::forward_list<std::string> taken_;  // rows of intents, and values that puts have kept
};

// Keys may have expired by the time of the batch. `next_expiry_ms`: as the store has it.
bool ExpiryIsDue(const CommandBatchReader& batch, std::uint64_t next_expiry_ms);

}  // namespace flotilla::kv
