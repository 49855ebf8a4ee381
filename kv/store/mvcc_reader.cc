#include "kv/store/mvcc_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/planted.h"
#include "kv/apply/lease_index.h"
#include "kv/engine/table_profile.h"
#include "kv/format/key_codec.h"
#include "kv/format/row_block.h"
#include "kv/format/txn_rows.h"
#include "kv/format/version_codec.h"
#include "kv/mvcc/export.h"
#include "kv/mvcc/history.h"
#include "kv/mvcc/page_builder.h"

namespace flotilla::kv {
namespace {

// Makes results of stored versions, as long as there is room for their values.
class Taker {
 public:
  Taker(std::uint64_t now_ms, const Store::GetRules& rules)
      : now_ms_(now_ms), keys_only_(rules.keys_only), room_(rules.bytes_max) {}

  // A stored version, if it is visible. False: it is malformed.
  bool Take(Timestamp timestamp, std::string_view stored, GetResult& result) {
    VersionView version;
    if (!DecodeVersion(stored, version)) return false;
    if (Describe(timestamp, version, result)) result.value = version.value;
    return true;
  }
  // The same for the version that `rows` is at.
  Status Take(Timestamp timestamp, VersionIterator& rows, GetResult& result) {
    VersionView version;
    if (!rows.Decode(version)) return Malformed();
    if (!Describe(timestamp, version, result)) return absl::OkStatus();
    RETURN_IF_ERROR(rows.ReadValue(version));
    result.value = version.value;
    return absl::OkStatus();
  }
  // A value has found no room.
  bool full() const { return full_; }

 private:
  // Sets all of the result but its value, and returns whether that is to be set.
  bool Describe(Timestamp timestamp, const VersionView& version, GetResult& result) {
    if (!version.Exists(now_ms_)) return false;
    result.found = true;
    result.version = timestamp;
    result.expires_at_ms = version.expires_at_ms;
    result.metadata = version.metadata;
    if (keys_only_) return false;
    full_ = full_ || version.value_bytes > room_;
    if (!full_) room_ -= version.value_bytes;
    return !full_;
  }

  const std::uint64_t now_ms_;
  const bool keys_only_;
  std::size_t room_;
  bool full_ = false;
};

// A key that is to be looked for in the database.
struct Missed {
  const std::string* encoded;
  RowCache::Token token;
  std::size_t at;
};

}  // namespace

Status ValuesTooLarge(std::size_t keys) {
  return Error(Reason::kBatchTooLarge,
               fmt::format("the values of these {} keys exceed the response limit of {} bytes: "
                           "request fewer keys at a time",
                           keys, kBatchBytesMax));
}

StatusOr<std::size_t> CheckedValueBytes(const std::vector<GetResult>& results) {
  std::size_t bytes = 0;
  for (const GetResult& result : results) bytes += result.value.size();
  if (bytes > kBatchBytesMax) return ValuesTooLarge(results.size());
  return bytes;
}

Timestamp MvccReader::BelowIntents(Timestamp as_of) const {
  if (locks_.empty()) return as_of;
  const Timestamp visible = applied_.visible_timestamp();
  return std::min(as_of ? as_of : visible, locks_.CompleteUpTo());
}

StatusOr<std::vector<GetResult>> MvccReader::BatchGet(KeyspaceId keyspace,
                                                      const std::vector<std::string_view>& keys,
                                                      const Store::GetRules& rules) {
  const ReaderMutexLock lock(engine_.mutex());
  RETURN_IF_ERROR(engine_.CheckOpen());
  if (engine_.range().sealed()) return NotOwned();
  if (engine_.range().frozen && !Planted(Plant::kFrozenServes)) return NotOwned();
  std::vector<std::string> encoded(keys.size());
  for (std::size_t i = 0; i < keys.size(); ++i) {
    AppendEncodedKey(encoded[i], keyspace, keys[i]);
    if (!engine_.range().Contains(encoded[i]) && !Planted(Plant::kReadsUnowned)) {
      return NotOwned();
    }
  }
  const bool one_moment = rules.one_moment && keys.size() > 1;
  Store::GetRules now = rules;
  for (int round = 0;; ++round) {
    const Timestamp visible = applied_.visible_timestamp();
    // Intents are checked first: a read that finds none finds the version that it became.
    if (rules.obstacle != nullptr && !locks_.empty() && !Planted(Plant::kIntentsOverlooked)) {
      for (const std::string& key : encoded) {
        *rules.obstacle = locks_.IntentOn(key, now.as_of);
        if (*rules.obstacle) return Locked(**rules.obstacle);
      }
    } else if (rules.obstacle == nullptr && one_moment) {
      now.as_of = BelowIntents(now.as_of);
    }
    Timestamp newest;
    StatusOr<std::vector<GetResult>> results = ReadKeys(encoded, now, newest);
    // After a concurrent write, the results may belong to different timestamps.
    const bool torn = one_moment && !now.as_of && newest > visible;
    const bool collected = !rules.as_of && ReasonOf(results.status()) == Reason::kTimestampTooOld;
    if ((!torn && !collected) || round == kRetriesMax) return results;
    now.as_of = applied_.visible_timestamp();
  }
}

StatusOr<std::vector<GetResult>> MvccReader::ReadKeys(const std::vector<std::string>& encoded,
                                                      const Store::GetRules& rules,
                                                      Timestamp& newest) {
  const Timestamp as_of = rules.as_of;
  RETURN_IF_ERROR(safe_point_.CheckReadable(as_of));
  Taker taker(MillisecondsAt(as_of), rules);
  std::vector<GetResult> results(encoded.size());
  std::vector<Missed> missed;
  if (rules.not_in_memory != nullptr) rules.not_in_memory->clear();
  for (std::size_t i = 0; i < encoded.size(); ++i) {
    bool intact = true;
    bool found = false;
    caches_.rows.Find(encoded[i], [&](Timestamp timestamp, std::string_view value) {
      if (as_of && timestamp > as_of) return;  // there may be an older one
      found = true;
      newest = std::max(newest, timestamp);
      intact = taker.Take(timestamp, value, results[i]);
    });
    if (!intact) return Malformed();
    if (taker.full()) return ValuesTooLarge(encoded.size());
    if (!found)
      missed.push_back({.encoded = &encoded[i], .token = caches_.rows.Begin(encoded[i]), .at = i});
  }
  if (missed.empty()) return results;
  // Neighbouring keys share blocks, so they are read in key order.
  std::sort(missed.begin(), missed.end(),
            [](const Missed& a, const Missed& b) { return *a.encoded < *b.encoded; });
  const std::unique_ptr<VersionIterator> rows = IterateVersions(PointReads());
  RETURN_IF_ERROR(safe_point_.CheckReadable(as_of));
  for (const Missed& one : missed) {
    std::string_view key;
    Timestamp timestamp;
    const auto seek = [&](Timestamp limit) -> StatusOr<bool> {
      if (!SeekVersion(*rows, *one.encoded, limit)) return false;
      if (SplitVersionKey({rows->key().data(), rows->key().size()}, key, timestamp)) return true;
      return Malformed();
    };
    // The newest version is nearly always the visible one, and only it can be cached.
    ASSIGN_OR_RETURN(bool found, seek(Timestamp()));
    const bool is_newest = !as_of || timestamp <= as_of;
    if (found && !is_newest) {
      ASSIGN_OR_RETURN(found, seek(as_of));
    }
    const Status read = found ? taker.Take(timestamp, *rows, results[one.at])
                              : FromRocks(rows->status(), "reading a key");
    if (rules.not_in_memory != nullptr && rows->status().IsIncomplete()) {
      results[one.at] = GetResult();
      rules.not_in_memory->push_back(one.at);
      continue;
    }
    RETURN_IF_ERROR(engine_.LocateCorruption(read));
    if (taker.full()) return ValuesTooLarge(encoded.size());
    if (!found) continue;
    newest = std::max(newest, timestamp);
    if (is_newest && !rows->stored().empty()) {
      caches_.rows.Keep(*one.encoded, one.token, timestamp, rows->stored());
    }
  }
  return results;
}

StatusOr<std::optional<TxnRecord>> MvccReader::Record(std::string_view anchor, TxnId txn) {
  const ReaderMutexLock lock(engine_.mutex());
  RETURN_IF_ERROR(engine_.CheckOpen());
  if (engine_.range().frozen || !engine_.range().Contains(anchor)) return NotOwned();
  return locks_.Record(anchor, txn);
}

StatusOr<LeasedKeysPage> MvccReader::LeasedKeys(const LeasedKeysRequest& request) {
  const ReaderMutexLock lock(engine_.mutex());
  RETURN_IF_ERROR(engine_.CheckOpen());
  if (engine_.range().frozen || !engine_.range().Contains(request.start)) return NotOwned();
  return ReadLeasedKeys(engine_.database(), engine_.range(), request);
}

StatusOr<HistoryPage> MvccReader::History(const HistoryRequest& request, Store::InTheWay obstacle) {
  const ReaderMutexLock lock(engine_.mutex());
  RETURN_IF_ERROR(engine_.CheckOpen());
  const std::string encoded = EncodeKey(request.keyspace, request.key);
  if (engine_.range().frozen || engine_.range().sealed() || !engine_.range().Contains(encoded))
    return NotOwned();
  if (obstacle != nullptr && !locks_.empty()) {
    *obstacle = locks_.IntentOn(encoded, {});
    if (*obstacle) return Locked(**obstacle);
  }
  const std::unique_ptr<VersionIterator> rows = IterateVersions(PointReads());
  HistoryPage page;
  // The iterator already exists, so it still sees what is collected from now on.
  page.complete_since = safe_point_.value();
  RETURN_IF_ERROR(engine_.LocateCorruption(ReadHistory(*rows, encoded, request, page)));
  RETURN_IF_ERROR(engine_.LocateCorruption(FromRocks(rows->status(), "reading a key's history")));
  return page;
}

StatusOr<ExportPage> MvccReader::Export(const ExportRequest& request, Store::InTheWay obstacle) {
  ASSIGN_OR_RETURN(ExportPage page, ExportRows(request, obstacle));
  if (page.rows > 0) page.block = CompressBlock(page.block);
  return page;
}

StatusOr<ExportPage> MvccReader::ExportRows(const ExportRequest& request,
                                            Store::InTheWay obstacle) {
  if (!request.as_of || request.start >= request.end || obstacle == nullptr) {
    return Error(Reason::kBadRequest, "an export needs a timestamp and a span that is not empty");
  }
  const ReaderMutexLock lock(engine_.mutex());
  RETURN_IF_ERROR(engine_.CheckOpen());
  const ShardRange& range = engine_.range();
  if (range.frozen || !range.Contains(request.start)) return NotOwned();
  std::string end = range.end.empty() ? request.end : std::min(request.end, range.end);
  std::optional<Obstacle> intent = locks_.IntentIn(request.start, end, request.as_of);
  if (intent && !Planted(Plant::kBackupSkipsIntents)) {
    if (intent->key <= request.start) {
      *obstacle = std::move(intent);
      return Locked(**obstacle);
    }
    end = intent->key;
  }
  rocksdb::ReadOptions options;
  options.total_order_seek = true;
  options.fill_cache = false;
  const rocksdb::Slice upper(end);
  options.iterate_upper_bound = &upper;
  // An incremental export skips old tables, unless they delete stale rows of other tables.
  options.table_filter = [since = request.since](const rocksdb::TableProperties& table) {
    const TableProfile profile = ProfileOf(table);
    return !profile.recorded || profile.newest > since || table.num_deletions > 0;
  };
  const std::unique_ptr<VersionIterator> rows = IterateVersions(options);
  ExportPage page{.resume = end, .complete_since = safe_point_.value()};
  RETURN_IF_ERROR(safe_point_.CheckReadable(request.as_of));
  RETURN_IF_ERROR(engine_.LocateCorruption(ExportPageOf(*rows, request, page)));
  return page;
}

StatusOr<std::optional<RowChange>> MvccReader::ReadIntent(const Obstacle& intent,
                                                          Store::InTheWay obstacle) {
  if (intent.is_range) {
    if (obstacle != nullptr) *obstacle = intent;
    return Locked(intent);
  }
  // The version is read first, so that it cannot be the one that this intent becomes.
  Timestamp newest;
  RETURN_IF_ERROR(ReadKeys({intent.key}, {.keys_only = true}, newest).status());
  rocksdb::PinnableSlice row;
  const rocksdb::Status read =
      engine_.database().db().Get(WithReadTier({}), engine_.database().locks(),
                                  LockRowKey(LockTag::kLock, intent.key, intent.holder.txn), &row);
  // The intent is not written yet, or has become a version.
  if (read.IsNotFound()) return std::optional<RowChange>();
  RETURN_IF_ERROR(engine_.LocateCorruption(FromRocks(read, "reading an intent")));
  LockValue lock;
  RowChange change;
  KeyspaceId keyspace;
  if (!DecodeLock({row.data(), row.size()}, lock) || !DecodeKey(intent.key, keyspace, change.key)) {
    return Malformed();
  }
  // A prepare that is repeated after its commit leaves an intent that is older than the key's
  // versions. Only the transaction record distinguishes it from one that may still commit. A
  // combined intent holds no single value, and is resolved without delay.
  if (newest > Timestamp(intent.holder.txn.value()) || lock.combined) {
    if (obstacle != nullptr) *obstacle = intent;
    return Locked(intent);
  }
  if (lock.kind != LockKind::kDelete) change.value = lock.value;
  return std::optional(std::move(change));
}

// Intents are read first: a read that finds none finds the version that it became.
StatusOr<std::vector<GetResult>> MvccReader::ProvisionalGet(
    KeyspaceId keyspace, const std::vector<std::string_view>& keys, Store::InTheWay obstacle) {
  std::vector<std::pair<std::size_t, RowChange>> changes;
  std::size_t bytes = 0;  // of their values
  if (!locks_.empty()) {
    const ReaderMutexLock lock(engine_.mutex());
    RETURN_IF_ERROR(engine_.CheckOpen());
    for (std::size_t i = 0; i < keys.size(); ++i) {
      const auto intent = locks_.IntentOn(EncodeKey(keyspace, keys[i]), {});
      if (!intent) continue;
      ASSIGN_OR_RETURN(std::optional<RowChange> change, ReadIntent(*intent, obstacle));
      if (!change) continue;
      if (change->value) bytes += change->value->size();
      if (bytes > kBatchBytesMax) return ValuesTooLarge(keys.size());
      changes.emplace_back(i, *std::move(change));
    }
  }
  ASSIGN_OR_RETURN(std::vector<GetResult> results, BatchGet(keyspace, keys, {.one_moment = false}));
  for (auto& [at, change] : changes) {
    results[at] = GetResult();
    results[at].found = change.value.has_value();
    if (results[at].found) results[at].value = *std::move(change.value);
  }
  return results;
}

StatusOr<std::optional<RowChange>> MvccReader::ReadNewest(const std::string& encoded_key) {
  RowChange change;
  KeyspaceId keyspace;
  if (!DecodeKey(encoded_key, keyspace, change.key)) return Malformed();
  Timestamp newest;
  ASSIGN_OR_RETURN(std::vector<GetResult> results, ReadKeys({encoded_key}, {}, newest));
  if (results.front().found) change.value = std::move(results.front().value);
  return std::optional(std::move(change));
}

}  // namespace flotilla::kv
