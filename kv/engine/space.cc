#include "kv/engine/space.h"

#include <algorithm>

#include "kv/engine/engine_version.h"
#include "kv/format/key_codec.h"

namespace flotilla::kv {
namespace {

std::uint64_t Scaled(std::uint64_t value, double factor) {
  return static_cast<std::uint64_t>(static_cast<double>(value) * factor);
}

// The bytes of so many average items, out of `count` items with `bytes` together.
std::uint64_t BytesOfSome(std::uint64_t some, std::uint64_t count, std::uint64_t bytes) {
  if (some >= count) return bytes;
  return Scaled(bytes, static_cast<double>(some) / static_cast<double>(count));
}

bool HasUnknownBlobs(const VersionFiles& files) {
  return std::ranges::any_of(files.tables, &VersionTable::blobs_unknown);
}

std::uint64_t KnownBlobBytes(const VersionFiles& files) {
  std::uint64_t bytes = 0;
  for (const VersionTable& table : files.tables) bytes += table.profile.blob_bytes;
  return bytes;
}

}  // namespace

std::uint64_t VersionFiles::table_bytes() const {
  std::uint64_t bytes = 0;
  for (const VersionTable& table : tables) bytes += table.bytes;
  return bytes;
}

std::uint64_t VersionFiles::live_blob_bytes() const {
  const std::uint64_t known = KnownBlobBytes(*this);
  if (!HasUnknownBlobs(*this)) return known;
  return std::max(known, blob_bytes - std::min(blob_bytes, blob_garbage_bytes));
}

bool VersionFiles::blobs_orphaned() const {
  return blob_bytes > 0 && !HasUnknownBlobs(*this) && KnownBlobBytes(*this) == 0;
}

bool VersionFiles::removal_pending() const {
  return table_bytes() + blob_bytes >= kReclaimBytesMin &&
         std::ranges::any_of(tables, &VersionTable::range_deletions);
}

bool VersionFiles::removal_missing(const ShardRange& range) const {
  if (table_bytes() + blob_bytes < kReclaimBytesMin) return false;
  if (std::ranges::any_of(tables, &VersionTable::range_deletions)) return false;
  return std::ranges::any_of(tables, [&](const VersionTable& table) {
    const bool beyond = !range.end.empty() && table.last >= range.end && table.last < kKeysEnd;
    return table.counts.versions > 0 && (table.first < range.start || beyond);
  });
}

bool VersionFiles::blobs_worth_rewriting(double fraction) const {
  const std::uint64_t live = live_blob_bytes();
  return live > 0 && blob_bytes > live + Scaled(live + table_bytes(), fraction);
}

RangeShare ShareOf(const VersionFiles& files, const ShardRange& range, double table_share) {
  RangeShare share;
  std::uint64_t rows = 0;
  double rows_within = 0;
  for (const VersionTable& table : files.tables) {
    for (const TableBucket& bucket : table.profile.buckets) {
      rows += bucket.rows;
      if (!range.Contains(bucket.first)) continue;
      rows_within += static_cast<double>(bucket.rows);
      share.blob_bytes += bucket.blob_bytes;
    }
    if (!table.profile.buckets.empty()) continue;
    rows += table.counts.versions;
    rows_within += static_cast<double>(table.counts.versions) * table_share;
  }
  share.blob_bytes += Scaled(files.live_blob_bytes() - KnownBlobBytes(files), table_share);
  share.bytes = share.blob_bytes + Scaled(files.table_bytes(), table_share);
  if (rows > 0) share.rows = rows_within / static_cast<double>(rows);
  return share;
}

std::uint64_t HiddenBy(std::uint64_t versions, const std::vector<const VersionTable*>& older) {
  if (versions == 0) return 0;
  std::uint64_t rows = 0;
  std::uint64_t row_bytes = 0;
  std::uint64_t blobs = 0;
  std::uint64_t blob_bytes = 0;
  for (const VersionTable* table : older) {
    rows += table->counts.versions;
    row_bytes += table->raw_bytes;
    blobs += table->profile.blobs;
    blob_bytes += table->profile.blob_bytes;
  }
  // Blobs count separately: an average over all rows would conceal a few large values.
  return BytesOfSome(versions, rows, row_bytes) + BytesOfSome(versions, blobs, blob_bytes);
}

void EstimateHidden(std::vector<VersionTable>& tables) {
  std::vector<const VersionTable*> older;
  for (auto table = tables.begin(); table != tables.end(); ++table) {
    older.clear();
    for (auto other = table + 1; other != tables.end(); ++other) {
      const bool beneath = table->level == 0 || other->level > table->level;
      if (beneath && other->first <= table->last && other->last >= table->first) {
        older.push_back(&*other);
      }
    }
    const std::uint64_t keys = table->counts.versions - table->counts.dead.count;
    const TableProfile& profile = table->profile;
    table->hidden = {.count = HiddenBy(keys, older),
                     .first = profile.oldest.value(),
                     .last = std::max(profile.oldest, profile.newest).value()};
  }
}

Reclaimable FindReclaimable(const VersionFiles& files, const ShardRange& range,
                            const Spread& unflushed, std::uint64_t unflushed_bytes) {
  Reclaimable found;
  std::vector<const VersionTable*> all;
  for (const VersionTable& table : files.tables) {
    all.push_back(&table);
    found.stored_bytes += table.stored_bytes();
    Spread dead = table.counts.dead;
    dead.count = table.counts.dead_bytes;
    if (dead.count > 0) found.dead.push_back(dead);
    if (table.hidden.count > 0) found.hidden.push_back(table.hidden);
  }
  if (unflushed.count > 0) {
    // Versions in a memtable may also supersede each other.
    Spread hidden = unflushed;
    hidden.count = HiddenBy(unflushed.count, all) + unflushed_bytes;
    found.hidden.push_back(hidden);
    found.stored_bytes += unflushed_bytes;
  }
  const bool blob_garbage = files.blob_bytes >= files.live_blob_bytes() + kReclaimBytesMin;
  if (files.removal_pending() || HasUnknownBlobs(files) ||
      (blob_garbage && files.blobs_worth_rewriting(kBlobGarbageFraction))) {
    found.excess_bytes = files.table_bytes() + files.blob_bytes;
  }
  found.needs_flush = files.removal_missing(range) ||
                      (kKeepsOrphanedBlobs && blob_garbage && files.blobs_orphaned());
  return found;
}

std::uint64_t BytesDue(const std::vector<Spread>& spreads, Timestamp safe_point) {
  std::uint64_t bytes = 0;
  for (const Spread& spread : spreads) bytes += spread.Until(safe_point);
  return bytes;
}

Spread UnflushedVersions::Sample(std::uint64_t versions, std::uint64_t durable, Timestamp now) {
  if (durable != durable_ || versions < spread_.count) spread_ = Spread();
  durable_ = durable;
  spread_.Add({.count = versions - spread_.count, .first = now.value(), .last = now.value()});
  return spread_;
}

}  // namespace flotilla::kv
