// MvccReader: serves a store's reads. kv/store.h describes each method.
//
// A read holds the engine's mutex in shared mode, so its range and database stay the same. The
// apply strand keeps writing meanwhile, and the order of a read's steps makes that safe:
//
//   1. It looks for intents before it reads versions. An intent is released only after its version
//      is written, so the read finds at least one of them.
//   2. It checks the safe point after it has created its iterator.
//   3. If a concurrent write may have made its result inconsistent, it repeats at a fixed
//   timestamp.
//
// Any thread. It has no state of its own, and changes only the caches.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/timestamp.h"
#include "kv/apply/applied_state.h"
#include "kv/cache/read_caches.h"
#include "kv/engine/engine.h"
#include "kv/mvcc/safe_point.h"
#include "kv/store.h"
#include "kv/txn/locks.h"
#include "kv/types/memory_only_reads.h"

namespace flotilla::kv {

class MvccReader {
 public:
  MvccReader(Engine& engine, ReadCaches& caches, const Locks& locks, const AppliedState& applied,
             const SafePoint& safe_point)
      : engine_(engine),
        caches_(caches),
        locks_(locks),
        applied_(applied),
        safe_point_(safe_point) {}

  StatusOr<std::vector<GetResult>> BatchGet(KeyspaceId keyspace,
                                            const std::vector<std::string_view>& keys,
                                            const Store::GetRules& rules)
      ABSL_LOCKS_EXCLUDED(engine_.mutex());
  StatusOr<std::vector<GetResult>> ProvisionalGet(KeyspaceId keyspace,
                                                  const std::vector<std::string_view>& keys,
                                                  Store::InTheWay obstacle);
  StatusOr<HistoryPage> History(const HistoryRequest& request, Store::InTheWay obstacle);
  StatusOr<std::optional<TxnRecord>> Record(std::string_view anchor, TxnId txn);
  StatusOr<LeasedKeysPage> LeasedKeys(const LeasedKeysRequest& request);

  StatusOr<ScanPage> Scan(const ScanRequest& request, Store::InTheWay obstacle);
  StatusOr<ScanPage> ProvisionalScan(const ScanRequest& request, Store::InTheWay obstacle);
  StatusOr<AggregatePage> Aggregate(const AggregateRequest& asked, Store::InTheWay obstacle);
  StatusOr<ExportPage> Export(const ExportRequest& request, Store::InTheWay obstacle);

 private:
  // Export() without the compression, which needs no lock.
  StatusOr<ExportPage> ExportRows(const ExportRequest& request, Store::InTheWay obstacle);

  // How often a read is repeated because of concurrent writes or garbage collection.
  static constexpr int kRetriesMax = 8;

  // The latest timestamp up to `as_of` at which no intent can commit. Zero means now, in both.
  Timestamp BelowIntents(Timestamp as_of) const;
  // The time that decides which keys have expired for a read at `as_of`.
  std::uint64_t MillisecondsAt(Timestamp as_of) const {
    return MillisecondsOf(as_of ? as_of : applied_.last_timestamp());
  }
  Status NotOwned() const ABSL_SHARED_LOCKS_REQUIRED(engine_.mutex()) {
    return WrongShard(engine_.group(), engine_.range());
  }
  std::unique_ptr<VersionIterator> IterateVersions(const rocksdb::ReadOptions& options) const
      ABSL_SHARED_LOCKS_REQUIRED(engine_.mutex()) {
    return engine_.database().IterateVersions(WithReadTier(options));
  }

  // Reads the heads of the version index instead, if that is complete.
  std::unique_ptr<VersionIterator> IterateHeads(const rocksdb::ReadOptions& options) const
      ABSL_SHARED_LOCKS_REQUIRED(engine_.mutex()) {
    return engine_.database().IterateHeads(WithReadTier(options));
  }

  // Reads versions and ignores intents. Raises `newest` to the largest timestamp that it has read.
  StatusOr<std::vector<GetResult>> ReadKeys(const std::vector<std::string>& encoded,
                                            const Store::GetRules& rules, Timestamp& newest)
      ABSL_SHARED_LOCKS_REQUIRED(engine_.mutex());
  // What the intent would write, or nothing if the database does not hold it.
  StatusOr<std::optional<RowChange>> ReadIntent(const Obstacle& intent, Store::InTheWay obstacle)
      ABSL_SHARED_LOCKS_REQUIRED(engine_.mutex());
  // The key's newest version. The change has no value if the key does not exist.
  StatusOr<std::optional<RowChange>> ReadNewest(const std::string& encoded_key)
      ABSL_SHARED_LOCKS_REQUIRED(engine_.mutex());

  // The part of the page that lies before the first intent.
  StatusOr<ScanPage> ScanUpToIntent(const ScanRequest& request, Store::InTheWay obstacle)
      ABSL_SHARED_LOCKS_REQUIRED(engine_.mutex());
  // Ignores intents. Calls ScanSlots() for a hash keyspace, and ScanRange() for any other.
  StatusOr<ScanPage> ScanVersions(const ScanRequest& request)
      ABSL_SHARED_LOCKS_REQUIRED(engine_.mutex());
  StatusOr<ScanPage> ScanRange(const ScanRequest& request)
      ABSL_SHARED_LOCKS_REQUIRED(engine_.mutex());
  StatusOr<ScanPage> ScanSlots(const ScanRequest& request)
      ABSL_SHARED_LOCKS_REQUIRED(engine_.mutex());

  Engine& engine_;
  ReadCaches& caches_;
  const Locks& locks_;
  const AppliedState& applied_;
  const SafePoint& safe_point_;
};

}  // namespace flotilla::kv
