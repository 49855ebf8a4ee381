// A small group is read; of a large one RocksDB says about how much lies below a key, and a search
// in the space of keys finds one. RocksDB's estimate ignores blob files: where they matter, the
// profiles of the tables (kv/engine/table_profile.h) are used.

#include "kv/engine/middle_key.h"

#include <algorithm>
#include <map>

#include "kv/format/key_codec.h"
#include "kv/format/prefix_boundary.h"
#include "kv/format/slots.h"

namespace flotilla::kv {
namespace {

constexpr std::size_t kRowsRead = 20'000;
// The group applies no writes meanwhile, so medium-sized values must not make the read long.
constexpr std::size_t kBytesRead = 2 << 20;
// A step finds one bit of the key, and most keys may share a long prefix that the last one lacks.
constexpr int kHalvingsMax = 1024;

// Between two strings: as many bytes as they share, and the mean of the eight that follow.
std::string Between(std::string_view low, std::string_view high) {
  const auto differ = std::mismatch(low.begin(), low.end(), high.begin(), high.end());
  const auto shared = static_cast<std::size_t>(differ.first - low.begin());
  const auto number = [shared](std::string_view text) {
    std::uint64_t value = 0;
    for (std::size_t i = shared; i < shared + 8; ++i) {
      value = value << 8 | (i < text.size() ? static_cast<unsigned char>(text[i]) : 0u);
    }
    return value;
  };
  const std::uint64_t below = number(low);
  const std::uint64_t mean = below + (number(high) - below) / 2;
  std::string key(low.substr(0, shared));
  for (int shift = 56; shift >= 0; shift -= 8) key.push_back(static_cast<char>(mean >> shift));
  return key;
}

std::string_view KeyOf(const rocksdb::Iterator& rows) {
  std::string_view key;
  Timestamp timestamp;
  const std::string_view row(rows.key().data(), rows.key().size());
  return SplitVersionKey(row, key, timestamp) ? key : row;
}

// The key, or, of a hashed keyspace, the beginning of its slot or of the next one.
std::string BoundaryAt(std::string_view key, const ShardRange& range) {
  const auto inside = [&](const std::string& bound) {
    return bound > range.start && range.Contains(bound);
  };
  std::string bound(key);
  KeyspaceId keyspace;
  std::string user_key;
  if (DecodeKey(key, keyspace, user_key) && IsHashed(keyspace)) {
    const std::uint32_t slot = SlotOf(user_key).value();
    bound = SlotBound(keyspace, slot);
    if (!inside(bound)) bound = SlotBound(keyspace, slot + 1);
  }
  return inside(bound) ? bound : std::string();
}

// RocksDB's estimates do not include the memtables, so they serve only if the tables hold more.
bool IsMostlyInTables(const Database& database, const ShardRange& range) {
  std::uint64_t tables = 0;
  std::uint64_t memtables = 0;
  using Properties = rocksdb::DB::Properties;
  database.db().GetIntProperty(database.versions(), Properties::kLiveSstFilesSize, &tables);
  database.db().GetIntProperty(database.versions(), Properties::kCurSizeAllMemTables, &memtables);
  return database.TableShare(range) * static_cast<double>(tables) >
         static_cast<double>(std::max<std::uint64_t>(memtables, kBytesRead));
}

// Empty unless large values dominate the size.
StatusOr<std::string> MiddleOfBlobs(const Database& database, const ShardRange& range) {
  ASSIGN_OR_RETURN(const VersionFiles files, database.Files());
  const RangeShare share = ShareOf(files, range, database.TableShare(range));
  constexpr std::uint64_t kNegligibleBelowOneIn = 5;
  if (share.blob_bytes * kNegligibleBelowOneIn <= share.bytes) return std::string();
  std::map<std::string_view, std::uint64_t> blob_bytes;  // by the first keys of buckets
  for (const VersionTable& table : files.tables) {
    for (const TableBucket& bucket : table.profile.buckets) {
      if (range.Contains(bucket.first)) blob_bytes[bucket.first] += bucket.blob_bytes;
    }
  }
  // Possible split keys, each with the bytes of blobs before it.
  using Candidate = std::pair<std::string_view, std::uint64_t>;
  std::vector<Candidate> candidates;
  std::uint64_t before = 0;
  for (const auto& [key, bytes] : blob_bytes) {
    if (key != blob_bytes.begin()->first) candidates.emplace_back(key, before);
    before += bytes;
  }
  if (candidates.empty()) return std::string();
  const auto below = [&](const Candidate& candidate) {
    ShardRange part = range;
    part.end = candidate.first;
    const double tables = database.TableShare(part) * static_cast<double>(files.table_bytes());
    return static_cast<double>(candidate.second) + tables;
  };
  const double half = static_cast<double>(share.bytes) / 2;
  auto middle = std::partition_point(candidates.begin(), candidates.end() - 1,
                                     [&](const Candidate& one) { return below(one) < half; });
  if (middle != candidates.begin() && half - below(*(middle - 1)) < below(*middle) - half) --middle;
  const auto share_below = [&](const std::string& key) {
    if (key <= blob_bytes.begin()->first) return 0.0;
    const auto next =
        std::ranges::lower_bound(candidates, std::string_view(key), {}, &Candidate::first);
    return next == candidates.end() ? 1.0 : below({key, next->second}) / (2 * half);
  };
  return BoundaryAt(PrefixBoundaryNear(std::string(middle->first), share_below), range);
}

}  // namespace

StatusOr<std::string> FindMiddleKey(const Database& database, const ShardRange& range,
                                    const std::string& path) {
  if (StatusOr<std::string> middle = MiddleOfBlobs(database, range);
      middle.ok() && !middle->empty()) {
    return middle;
  }
  rocksdb::ReadOptions options;
  options.total_order_seek = true;
  options.fill_cache = false;
  const rocksdb::Slice end(range.end);
  if (!range.end.empty()) options.iterate_upper_bound = &end;
  const std::unique_ptr<rocksdb::Iterator> rows = database.IterateVersions(options);
  std::vector<std::string> keys;
  std::size_t read = 0;
  std::size_t bytes_read = 0;
  const std::size_t bytes_max = IsMostlyInTables(database, range) ? kBytesRead : SIZE_MAX;
  for (rows->Seek(range.start); rows->Valid() && read < kRowsRead && bytes_read < bytes_max;
       rows->Next(), ++read) {
    bytes_read += rows->key().size() + rows->value().size();
    if (const std::string_view key = KeyOf(*rows); keys.empty() || keys.back() != key) {
      keys.emplace_back(key);
    }
  }
  RETURN_IF_ERROR(FromRocks(rows->status(), path));
  if (!rows->Valid()) return keys.empty() ? "" : BoundaryAt(PrefixBoundaryIn(keys), range);

  rows->SeekToLast();
  RETURN_IF_ERROR(FromRocks(rows->status(), path));
  if (!rows->Valid()) return std::string();
  std::string low = keys.front();
  std::string high(KeyOf(*rows));
  const std::string first = low;
  rocksdb::SizeApproximationOptions sizes;
  sizes.include_memtables = true;
  const auto below = [&](const std::string& key) {
    const rocksdb::Range part(first, key);
    std::uint64_t bytes = 0;
    database.db()
        .GetApproximateSizes(sizes, database.versions(), &part, 1, &bytes)
        .PermitUncheckedError();
    return bytes;
  };
  const std::uint64_t half = below(high) / 2;
  for (int step = 0; step < kHalvingsMax; ++step) {
    const std::string middle = Between(low, high);
    if (middle <= low || middle >= high) break;
    const std::uint64_t bytes = below(middle);
    (bytes < half ? low : high) = middle;
    if (bytes >= half && bytes <= half + half / 64) break;
  }
  rows->Seek(high);
  RETURN_IF_ERROR(FromRocks(rows->status(), path));
  if (!rows->Valid()) return std::string();
  const auto share_below = [&](const std::string& key) {
    if (key <= first || !range.Contains(key)) return key <= first ? 0.0 : 1.0;
    return static_cast<double>(below(key)) / static_cast<double>(2 * half + 1);
  };
  return BoundaryAt(PrefixBoundaryNear(std::string(KeyOf(*rows)), share_below), range);
}

}  // namespace flotilla::kv
