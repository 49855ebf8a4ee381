#include "kv/apply/lease_index.h"

#include <absl/functional/function_ref.h>

#include <algorithm>
#include <string>

#include "base/coding.h"
#include "base/crc32c.h"
#include "kv/format/key_codec.h"
#include "kv/types/limits.h"
#include "kv/types/memory_only_reads.h"

namespace flotilla::kv {
namespace {

constexpr std::string_view kLeaseIndexStart = "k";
constexpr std::string_view kLeaseIndexEnd = "l";
constexpr std::size_t kLeaseIndexHeadBytes = 1 + sizeof(std::uint64_t);
constexpr std::string_view kLeaseIndexAction = "using the index of leased keys";

constexpr std::size_t kLeaseFilterBits = 1 << 16;
// With more rows the filter lets every key pass. After as many moves it is built again, because
// removals do not clear it.
constexpr std::size_t kLeaseFilterKeysMax = kLeaseFilterBits / 4;
constexpr std::size_t kLeaseCountsMax = 16'384;

std::string LeaseIndexRow(std::uint64_t lease, std::string_view encoded_key) {
  std::string row(kLeaseIndexStart);
  AppendOrdered64(row, lease);
  return row.append(encoded_key);
}

// Calls `visit(row)` for the rows in [start, end), until that returns false.
rocksdb::Status VisitLeaseIndex(const Database& database, const rocksdb::ReadOptions& options,
                                std::string_view start, std::string_view end,
                                absl::FunctionRef<bool(std::string_view)> visit) {
  bool valid = true;
  const rocksdb::Status read =
      database.ScanMeta(options, start, end, [&](std::string_view row, std::string_view /*value*/) {
        valid = row.size() > kLeaseIndexHeadBytes;
        return valid && visit(row);
      });
  return valid ? read : rocksdb::Status::Corruption("a row is malformed");
}

// Calls `use(row)` for all rows, until that fails.
Status ForEachLeasedKey(const Database& database,
                        absl::FunctionRef<rocksdb::Status(std::string_view)> use) {
  rocksdb::Status used;
  const rocksdb::Status read =
      VisitLeaseIndex(database, {}, kLeaseIndexStart, kLeaseIndexEnd, [&](std::string_view row) {
        used = use(row);
        return used.ok();
      });
  return FromRocks(read.ok() ? used : read, kLeaseIndexAction);
}

}  // namespace

Status LeaseIndex::Load(const Database& database) {
  counts_.clear();
  pending_.clear();
  return LoadFilter(database);
}

Status LeaseIndex::LoadFilter(const Database& database) {
  filter_.clear();
  moves_since_load_ = 0;
  std::size_t rows = 0;
  rocksdb::ReadOptions options;
  options.max_skippable_internal_keys = 4 * kLeaseFilterKeysMax;
  const rocksdb::Status read = VisitLeaseIndex(database, options, kLeaseIndexStart, kLeaseIndexEnd,
                                               [&](std::string_view row) {
                                                 AddToFilter(row.substr(kLeaseIndexHeadBytes));
                                                 return ++rows < kLeaseFilterKeysMax;
                                               });
  if (!read.ok() || rows == kLeaseFilterKeysMax) filter_.assign(kLeaseFilterBits, true);
  return read.IsIncomplete() ? Status() : FromRocks(read, kLeaseIndexAction);
}

void LeaseIndex::AddToFilter(std::string_view encoded_key) {
  filter_.resize(kLeaseFilterBits);
  filter_[Crc32c(encoded_key) % kLeaseFilterBits] = true;
}

bool LeaseIndex::MayHave(std::string_view encoded_key) const {
  return !filter_.empty() && filter_[Crc32c(encoded_key) % kLeaseFilterBits];
}

StatusOr<std::size_t> LeaseIndex::Count(const Database& database, std::uint64_t lease) {
  if (!counts_.contains(lease)) {
    std::int64_t rows = 0;
    const rocksdb::Status read =
        VisitLeaseIndex(database, {}, LeaseIndexRow(lease, ""), LeaseIndexRow(lease, kKeysEnd),
                        [&](std::string_view /*row*/) { return ++rows > 0; });
    RETURN_IF_ERROR(FromRocks(read, kLeaseIndexAction));
    counts_.emplace(lease, rows);
  }
  return static_cast<std::size_t>(counts_[lease] + pending_[lease]);
}

Status LeaseIndex::Move(const Database& database, std::string_view encoded_key, std::uint64_t from,
                        std::uint64_t to, rocksdb::WriteBatch& batch) {
  if (from == to) return absl::OkStatus();
  ++moves_since_load_;
  rocksdb::Status added;
  if (from != 0) {
    --pending_[from];
    added = batch.Delete(database.meta(), LeaseIndexRow(from, encoded_key));
  }
  if (to != 0 && added.ok()) {
    ++pending_[to];
    AddToFilter(encoded_key);
    added = batch.Put(database.meta(), LeaseIndexRow(to, encoded_key), "");
  }
  return FromRocks(added, kLeaseIndexAction);
}

Status LeaseIndex::Settle(const Database& database) {
  if (pending_.empty()) return absl::OkStatus();
  if (counts_.size() > kLeaseCountsMax) counts_.clear();
  for (const auto& [lease, change] : pending_) {
    if (const auto count = counts_.find(lease); count != counts_.end()) count->second += change;
  }
  pending_.clear();
  return moves_since_load_ < kLeaseFilterKeysMax ? Status() : LoadFilter(database);
}

StatusOr<LeasedKeysPage> ReadLeasedKeys(const Database& database, const ShardRange& range,
                                        const LeasedKeysRequest& request) {
  LeasedKeysPage page{.resume = range.end.empty() ? request.end : std::min(request.end, range.end)};
  const rocksdb::Status read = VisitLeaseIndex(
      database, WithReadTier({}), LeaseIndexRow(request.lease, request.start),
      LeaseIndexRow(request.lease, page.resume), [&](std::string_view row) {
        const bool fits = page.keys.size() < kScanRowsDefault;
        (fits ? page.keys.emplace_back() : page.resume) = row.substr(kLeaseIndexHeadBytes);
        return fits;
      });
  RETURN_IF_ERROR(FromRocks(read, kLeaseIndexAction));
  return page;
}

Status AddLeasedKey(const Database& database, std::uint64_t lease, std::string_view encoded_key,
                    rocksdb::WriteBatch& batch) {
  return FromRocks(batch.Put(database.meta(), LeaseIndexRow(lease, encoded_key), ""),
                   kLeaseIndexAction);
}

Status RemoveLeasedKeysOutside(const Database& database, const ShardRange& range,
                               rocksdb::WriteBatch& batch) {
  return ForEachLeasedKey(database, [&](std::string_view row) {
    const bool stays = range.Contains(row.substr(kLeaseIndexHeadBytes));
    return stays ? rocksdb::Status() : batch.Delete(database.meta(), row);
  });
}

Status CopyLeasedKeys(const Database& from, const Database& to, rocksdb::WriteBatch& batch) {
  return ForEachLeasedKey(from,
                          [&](std::string_view row) { return batch.Put(to.meta(), row, ""); });
}

StatusOr<std::uint32_t> HashLeasedKeys(const Database& database, std::uint32_t crc) {
  RETURN_IF_ERROR(ForEachLeasedKey(database, [&](std::string_view row) {
    crc = ExtendCrc32c(crc, row);
    return rocksdb::Status();
  }));
  return crc;
}

}  // namespace flotilla::kv
