#include "kv/store/key_counter.h"

#include <algorithm>
#include <utility>

#include "base/planted.h"
#include "kv/mvcc/index_log.h"
#include "kv/mvcc/visible_rows.h"

namespace flotilla::kv {
namespace {

// A bucket is split once it has grown to this many times its first size.
constexpr std::size_t kBucketGrowthMax = 4;
constexpr std::size_t kCountRowsMax = 1'000'000;

}  // namespace

Status KeyCounter::Count(VersionIterator& heads, std::string start, const std::string& end,
                         AggregatePage& page) {
  std::vector<Bucket> known = cache_.Find(start, end);
  RETURN_IF_ERROR(MoveInTime(known));
  std::vector<Bucket> added;
  bool follows_bucket = false;
  for (auto next = known.begin(); start < end && examined_ < kRowsLookedAtMax;
       follows_bucket = true) {
    if (next != known.end() && next->start == start) {
      page.keys += static_cast<std::uint64_t>(next->keys);
      start = std::move(next++->end);
      continue;
    }
    const std::string& gap_end = next != known.end() ? next->start : end;
    Bucket bucket{.start = std::move(start), .end = gap_end, .at = at_};
    RETURN_IF_ERROR(Fill(heads, bucket));
    page.keys += static_cast<std::uint64_t>(bucket.keys);
    start = bucket.end;
    // The short edges of ranges would fragment the cache.
    if (bucket.end != gap_end || (follows_bucket && next != known.end()))
      added.push_back(std::move(bucket));
  }
  cache_.Update(added);
  page.more = start < end;
  if (page.more) page.resume = std::move(start);
  return absl::OkStatus();
}

Status KeyCounter::MoveInTime(std::vector<Bucket>& buckets) {
  if (std::ranges::count(buckets, at_, &Bucket::at) == std::ssize(buckets)) return absl::OkStatus();
  IndexLogReader log(database_, IndexLog::kCounts);
  const Timestamp floor =
      std::max(safe_point_.value(), database_.indexed_since().value_or(Timestamp(UINT64_MAX)));
  Timestamp first = at_;
  Timestamp last = at_;
  for (Bucket& bucket : buckets) {
    if (bucket.at != at_ && std::min(bucket.at, at_) < floor &&
        !Planted(Plant::kCountsOutliveLog)) {
      bucket.at = {};
    } else {
      first = std::min(first, bucket.at);
      last = std::max(last, bucket.at);
    }
  }
  const std::size_t keys_max = kBucketGrowthMax * database_.index_chunk_rows();
  std::size_t rows_left = std::min(kCountRowsMax, buckets.size() * keys_max);
  RETURN_IF_ERROR(
      log.Scan(first, last, [&](Timestamp at, std::string_view key, std::string_view row) {
        const auto bucket = std::ranges::upper_bound(buckets, key, {}, &Bucket::end);
        if (bucket != buckets.end() && bucket->start <= key && (at <= bucket->at) != (at <= at_)) {
          const auto change = static_cast<CountChange>(row.front());
          bucket->keys += (change == CountChange::kCreated) == (at <= at_) ? 1 : -1;
          if (change == CountChange::kUnknown) bucket->at = {};
        }
        return --rows_left > 0;
      }));
  for (Bucket& bucket : buckets) {
    const bool moved = bucket.at && (rows_left > 0 || bucket.at == at_);
    bucket.at = moved && std::cmp_less_equal(bucket.keys, keys_max) ? at_ : Timestamp();
  }
  cache_.Update(buckets);
  std::erase_if(buckets, [](const Bucket& bucket) { return !bucket.at; });
  return absl::OkStatus();
}

Status KeyCounter::Fill(VersionIterator& heads, Bucket& bucket) {
  VisibleRows visible(heads, at_);
  heads.Seek(bucket.start);
  for (std::size_t keys = 0; heads.Valid() && heads.key().compare(bucket.end) < 0;
       ++keys, ++examined_) {
    if (keys == database_.index_chunk_rows()) {
      std::string_view key;
      if (Timestamp newest; !SplitVersionKey(heads.key().ToStringView(), key, newest))
        return Malformed();
      bucket.end = key;
      break;
    }
    if (!visible.Descend()) continue;
    VersionView version;
    if (!heads.Decode(version)) return Malformed();
    if (version.Exists(MillisecondsOf(at_))) ++bucket.keys;
    if (!version.tombstone && version.expires_at_ms != 0) bucket.at = {};
    visible.NextKey();
  }
  return FromRocks(heads.status(), "counting");
}

}  // namespace flotilla::kv
