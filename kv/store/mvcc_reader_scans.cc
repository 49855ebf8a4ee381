// MvccReader's reads of key ranges: scans and aggregates.

#include <optional>
#include <utility>

#include "base/planted.h"
#include "kv/format/key_codec.h"
#include "kv/format/user_range.h"
#include "kv/mvcc/aggregate.h"
#include "kv/mvcc/page_builder.h"
#include "kv/mvcc/page_overlay.h"
#include "kv/mvcc/slot_scan.h"
#include "kv/mvcc/visible_rows.h"
#include "kv/store/key_counter.h"
#include "kv/store/mvcc_reader.h"

namespace flotilla::kv {
namespace {

// A range of encoded keys of a keyspace that is not hashed, as far as a group holds it.
struct Part {
  std::string start;
  std::string end;
  // Where the rest, which others hold, begins in the direction of the scan.
  std::optional<std::string> resume_key;
};

// Nothing when others hold the beginning.
std::optional<Part> PartOf(const ShardRange& range, const ScanRequest& request) {
  Part part{.start = RangeStart(request.keyspace, request.start),
            .end = RangeEnd(request.keyspace, request.end),
            .resume_key = {}};
  const bool begins = request.reverse
                          ? range.start < part.end && (range.end.empty() || part.end <= range.end)
                          : range.Contains(part.start);
  if (!begins) return std::nullopt;
  if (!request.reverse && !range.end.empty() && range.end < part.end) {
    part.resume_key = UserKeyAt(range.end);
    part.end = range.end;
  }
  if (request.reverse && part.start < range.start) {
    part.resume_key = UserKeyAt(range.start);
    part.start = range.start;
  }
  return part;
}

// The next page begins here: forward, with the first key that was not looked at; in reverse, where
// the end is exclusive, before the last that was.
Status EndPage(std::string_view encoded, ScanPage& page) {
  page.more = true;
  KeyspaceId keyspace;
  return DecodeKey(encoded, keyspace, page.resume_key) ? absl::OkStatus() : Malformed();
}

// False: what was found does not make a page.
StatusOr<bool> ScanFound(const RangeCache::Found& found, bool reverse, std::uint64_t now_ms,
                         PageBuilder& builder, ScanPage& page) {
  std::string_view last;
  for (const RangeCache::Part& part : found.parts) {
    for (std::size_t i = 0; i < part.size(); ++i) {
      const RangeCache::Row& row = part[i];
      VersionView version;
      if (!DecodeVersion(row.stored, version)) return Malformed();
      if (!version.Exists(now_ms)) continue;
      if (!builder.Fits(row.key, version)) {
        RETURN_IF_ERROR(EndPage(reverse ? last : row.key, page));
        return true;
      }
      RETURN_IF_ERROR(builder.Add(row.key, row.timestamp, version));
      last = row.key;
    }
  }
  return found.whole;
}

// Rows for the cache, if they are the newest, which is what it has.
class Filling {
 public:
  Filling() = default;
  Filling(RangeCache& cache, const std::string& start, const std::string& end, bool reverse) {
    fill_.emplace(cache, start, end, reverse);
  }
  void Add(std::string_view key, Timestamp timestamp, std::string_view stored) {
    if (fill_) fill_->Add(key, timestamp, stored);
  }
  void Keep(std::string_view reached) {
    if (fill_) fill_->Keep(reached);
  }

 private:
  std::optional<RangeCache::Fill> fill_;
};

// Where a scan takes its values from, if it has a choice.
enum class Source : std::uint8_t {
  kAny,
  kRowCache,  // as long as the cache has most of them
  kVersions,  // as long as the scan does not mostly step over other versions
};

// What a scan goes over.
struct Walk {
  VersionIterator& rows;
  const std::string& start;
  const std::string& end;
  Timestamp as_of;
  std::uint64_t now_ms;
  Filling& fill;
  const DeletedRuns& deleted;
  const RowCache& cache;
  Source source = Source::kAny;
  // If another source would be cheaper, a forward scan stops, and sets this to the key at which the
  // page continues.
  std::string& wasteful_from;
};

// A lookup of one value costs about as much as stepping over this many bytes.
constexpr std::size_t kLookupBytes = 4 << 10;
constexpr std::size_t kSkippedBytesMin = 128 << 10;
// A scan of the versions is cheaper than looking up more than one value in this many.
constexpr std::size_t kCachedRowsPerLookup = 8;

// Adds the version whose head the iterator is at, if the row cache has it. Returns whether it did.
StatusOr<bool> AddCachedRow(const Walk& walk, std::string_view encoded, Timestamp timestamp,
                            PageBuilder& builder) {
  std::optional<Status> added;
  walk.cache.Find(encoded, [&](Timestamp newest, std::string_view stored) {
    if (newest != timestamp && !Planted(Plant::kListTakesNewerRow)) return;
    VersionView version;
    added = DecodeVersion(stored, version) ? builder.Add(encoded, timestamp, version) : Malformed();
  });
  if (added) RETURN_IF_ERROR(*added);
  return added.has_value();
}

// Adds the version that the iterator is at.
Status AddRow(const Walk& walk, std::string_view encoded, Timestamp timestamp, VersionView& version,
              PageBuilder& builder) {
  if (!builder.keys_only()) RETURN_IF_ERROR(walk.rows.ReadValue(version));
  walk.fill.Add(encoded, timestamp, walk.rows.stored());
  return builder.Add(encoded, timestamp, version);
}

Status ScanForward(const Walk& walk, PageBuilder& builder, ScanPage& page) {
  VersionIterator& rows = walk.rows;
  VisibleRows visible(rows, walk.as_of);
  std::size_t lookups = 0;
  for (visible.Seek(walk.start); rows.Valid() && rows.key().compare(walk.end) < 0;) {
    std::string_view encoded;
    Timestamp timestamp;
    VersionView version;
    if (!SplitVersionKey({rows.key().data(), rows.key().size()}, encoded, timestamp)) {
      return Malformed();
    }
    if (walk.source == Source::kVersions && !visible.tired() &&
        visible.skipped_bytes() > kSkippedBytesMin + kLookupBytes * page.rows.size()) {
      walk.wasteful_from = encoded;
      return absl::OkStatus();
    }
    if (!rows.Decode(version)) return Malformed();
    if (!visible.tired() && !version.Exists(walk.now_ms)) {
      const std::optional<std::string> end = walk.deleted.EndOfRun(encoded, walk.as_of);
      end ? visible.Seek(*end) : visible.Next();
      continue;
    }
    if (visible.tired() || !builder.Fits(encoded, version)) {
      walk.fill.Keep(encoded);
      return EndPage(encoded, page);
    }
    bool cached = false;
    if (walk.as_of && !builder.keys_only() && rows.stored().empty()) {
      ASSIGN_OR_RETURN(cached, AddCachedRow(walk, encoded, timestamp, builder));
      if (!cached && walk.source == Source::kRowCache &&
          ++lookups * kCachedRowsPerLookup > page.rows.size()) {
        walk.wasteful_from = encoded;
        return absl::OkStatus();
      }
    }
    if (!cached) RETURN_IF_ERROR(AddRow(walk, encoded, timestamp, version, builder));
    visible.Next();
  }
  RETURN_IF_ERROR(FromRocks(rows.status(), "scanning"));
  walk.fill.Keep(walk.end);
  return absl::OkStatus();
}

Status ScanReverse(const Walk& walk, PageBuilder& builder, ScanPage& page) {
  VersionIterator& rows = walk.rows;
  std::string last;  // that was looked at
  std::size_t looked_at = 0;
  std::size_t bytes = 0;
  rows.SeekForPrev(walk.end);
  if (rows.Valid() && rows.key().compare(walk.end) >= 0) rows.Prev();
  while (rows.Valid() && rows.key().compare(walk.start) >= 0) {
    std::string_view view;
    Timestamp timestamp;
    if (!SplitVersionKey({rows.key().data(), rows.key().size()}, view, timestamp)) {
      return Malformed();
    }
    std::string encoded(view);
    VersionView version;
    ASSIGN_OR_RETURN(const bool visible,
                     ReadVisible(rows, encoded, walk.as_of, timestamp, version));
    const bool tired = looked_at++ == kRowsLookedAtMax || bytes >= kBytesLookedAtMax;
    bytes += version.value.size();
    const bool exists = visible && version.Exists(walk.now_ms);
    if (tired || (exists && !builder.Fits(encoded, version))) {
      walk.fill.Keep(last);
      return EndPage(last, page);
    }
    if (exists) RETURN_IF_ERROR(AddRow(walk, encoded, timestamp, version, builder));
    StepBackBefore(rows, encoded);
    last = std::move(encoded);
  }
  RETURN_IF_ERROR(FromRocks(rows.status(), "scanning"));
  walk.fill.Keep(walk.start);
  return absl::OkStatus();
}

}  // namespace

StatusOr<ScanPage> MvccReader::Scan(const ScanRequest& request, Store::InTheWay obstacle) {
  const ReaderMutexLock lock(engine_.mutex());
  RETURN_IF_ERROR(engine_.CheckOpen());
  if (engine_.range().frozen || engine_.range().sealed()) return NotOwned();
  ScanRequest scan = request;
  for (int round = 0;; ++round) {
    const std::uint64_t added = locks_.added();
    if (obstacle == nullptr) scan.as_of = BelowIntents(scan.as_of);
    const bool obstructed =
        obstacle != nullptr && !locks_.empty() && !Planted(Plant::kIntentsOverlooked);
    StatusOr<ScanPage> page = obstructed ? ScanUpToIntent(scan, obstacle) : ScanVersions(scan);
    // A transaction may have prepared and committed during the scan, which then saw a part of it.
    const bool torn = !scan.as_of && locks_.added() != added;
    const bool collected = !request.as_of && ReasonOf(page.status()) == Reason::kTimestampTooOld;
    if ((!torn && !collected) || round == kRetriesMax) return page;
    scan.as_of = applied_.visible_timestamp();
  }
}

StatusOr<ScanPage> MvccReader::ScanUpToIntent(const ScanRequest& request,
                                              Store::InTheWay obstacle) {
  const UserRange range(request.keyspace, request.start, request.end, request.first_slot,
                        request.past_last_slot);
  std::optional<Obstacle> first;
  if (!IsHashed(request.keyspace) && !request.reverse) {
    first = locks_.IntentIn(range.first(), range.past_last(), request.as_of);
  } else {
    for (Obstacle& one : locks_.IntentsIn(range.first(), range.past_last(), request.as_of)) {
      if (one.is_range) return Locked(obstacle->emplace(std::move(one)));
      if (range.PlaceOf(one.key) != UserRange::Place::kInside) continue;
      const int order = first ? range.UserPart(one.key).compare(range.UserPart(first->key)) : 0;
      if (!first || (request.reverse ? order > 0 : order < 0)) first = std::move(one);
    }
  }
  if (!first) return ScanVersions(request);
  ScanRequest before = request;
  KeyspaceId keyspace;
  std::string key;
  if (!DecodeKey(first->key, keyspace, key)) {
    *obstacle = std::move(first);
    return Locked(**obstacle);
  }
  (request.reverse ? before.start : before.end) = request.reverse ? key + '\0' : key;
  const bool nothing_before =
      request.reverse ? !request.end.empty() && before.start >= request.end : key <= request.start;
  if (!nothing_before) {
    ASSIGN_OR_RETURN(ScanPage page, ScanVersions(before));
    if (page.more) return page;
    if (!page.rows.empty()) {
      page.more = true;
      page.resume_key = before.reverse ? before.start : before.end;
      return page;
    }
  }
  *obstacle = std::move(first);
  return Locked(**obstacle);
}

StatusOr<ScanPage> MvccReader::ScanVersions(const ScanRequest& request) {
  return IsHashed(request.keyspace) ? ScanSlots(request) : ScanRange(request);
}

StatusOr<ScanPage> MvccReader::ScanRange(const ScanRequest& request) {
  const std::uint64_t now_ms = MillisecondsAt(request.as_of);
  const std::optional<Part> part = PartOf(engine_.range(), request);
  if (!part) return NotOwned();
  const std::string& start = part->start;
  const std::string& end = part->end;
  const auto go_on_elsewhere = [&](ScanPage& page) {
    if (page.more || !part->resume_key || Planted(Plant::kScanEndsAtShard)) return;
    page.more = true;
    page.resume_key = *part->resume_key;
  };
  // One extra row tells whether there are more. The cache holds only the newest versions.
  const std::size_t wanted = LimitOf(request) + 1;
  const auto found =
      request.as_of ? std::nullopt : caches_.ranges.Find(start, end, request.reverse, wanted);
  if (found) {
    ScanPage page;
    PageBuilder builder(request, page);
    ASSIGN_OR_RETURN(const bool done, ScanFound(*found, request.reverse, now_ms, builder, page));
    if (done) {
      go_on_elsewhere(page);
      return page;
    }
  }
  Filling fill = request.as_of ? Filling() : Filling(caches_.ranges, start, end, request.reverse);
  rocksdb::ReadOptions options;
  options.total_order_seek = true;
  // The bounds keep the iterator from stepping through removed rows next to the range.
  const rocksdb::Slice lower(start);
  const rocksdb::Slice upper(end);
  options.iterate_lower_bound = &lower;
  options.iterate_upper_bound = &upper;
  ScanPage page;
  PageBuilder builder(request, page);
  // It is empty once the page is complete.
  std::string rest = start;
  const auto scan = [&](VersionIterator& rows, Source source) {
    RETURN_IF_ERROR(safe_point_.CheckReadable(request.as_of));
    const std::string from = std::exchange(rest, {});
    const Walk walk{rows,         from,   end, request.as_of, now_ms, fill, caches_.deleted,
                    caches_.rows, source, rest};
    const Status scanned = (request.reverse ? ScanReverse : ScanForward)(walk, builder, page);
    // The value of a head may have been collected.
    if (!scanned.ok()) RETURN_IF_ERROR(safe_point_.CheckReadable(request.as_of));
    return engine_.LocateCorruption(scanned);
  };
  const bool indexed = request.as_of && engine_.database().indexed_since();
  if (indexed && (request.keys_only || !request.reverse)) {
    RETURN_IF_ERROR(scan(*IterateHeads(options), Source::kRowCache));
  }
  if (!rest.empty()) {
    rocksdb::ReadOptions sequential = options;
    // A large list would push the blocks of small requests out of the cache.
    if (indexed && LimitOf(request) > kScanRowsDefault) {
      sequential.fill_cache = false;
      sequential.readahead_size = 64 << 10;
    }
    RETURN_IF_ERROR(scan(*IterateVersions(sequential), indexed ? Source::kVersions : Source::kAny));
  }
  if (!rest.empty()) RETURN_IF_ERROR(scan(*IterateHeads(options), Source::kAny));
  go_on_elsewhere(page);
  return page;
}

StatusOr<ScanPage> MvccReader::ScanSlots(const ScanRequest& request) {
  if (request.first_slot >= request.past_last_slot || request.past_last_slot > kSlots) {
    return Error(Reason::kBadRequest,
                 "invalid slot range for a scan of a hash keyspace: it must be non-empty and "
                 "within 0 to 65536");
  }
  const UserRange range(request.keyspace, request.start, request.end, request.first_slot,
                        request.past_last_slot);
  if (!engine_.range().ContainsAll(range.first(), range.past_last())) {
    return NotOwned();
  }
  rocksdb::ReadOptions options;
  options.total_order_seek = true;
  const rocksdb::Slice lower(range.first());
  const rocksdb::Slice upper(range.past_last());
  options.iterate_lower_bound = &lower;
  options.iterate_upper_bound = &upper;
  const std::unique_ptr<VersionIterator> rows = IterateVersions(options);
  RETURN_IF_ERROR(safe_point_.CheckReadable(request.as_of));
  StatusOr<ScanPage> page = ScanEachSlot(*rows, range, request, MillisecondsAt(request.as_of));
  RETURN_IF_ERROR(engine_.LocateCorruption(page.status()));
  return page;
}

StatusOr<ScanPage> MvccReader::ProvisionalScan(const ScanRequest& request,
                                               Store::InTheWay obstacle) {
  const ReaderMutexLock lock(engine_.mutex());
  RETURN_IF_ERROR(engine_.CheckOpen());
  if (engine_.range().frozen || engine_.range().sealed()) return NotOwned();
  const UserRange all(request.keyspace, request.start, request.end, request.first_slot,
                      request.past_last_slot);
  const std::vector<Obstacle> intents = locks_.IntentsIn(all.first(), all.past_last(), {});
  ASSIGN_OR_RETURN(ScanPage page, ScanVersions(request));
  const PageSpan span = SpanOf(request, page);
  const UserRange range(request.keyspace, span.start, span.end, request.first_slot,
                        request.past_last_slot);
  std::vector<RowChange> changes;
  for (const Obstacle& intent : intents) {
    if (!intent.is_range && range.PlaceOf(intent.key) != UserRange::Place::kInside) continue;
    ASSIGN_OR_RETURN(std::optional<RowChange> change, ReadIntent(intent, obstacle));
    if (!change) {
      // The intent may have become a version after the page was read.
      ASSIGN_OR_RETURN(change, ReadNewest(intent.key));
    }
    changes.push_back(*std::move(change));
  }
  Overlay(request, std::move(changes), page);
  return page;
}

StatusOr<AggregatePage> MvccReader::Aggregate(const AggregateRequest& asked,
                                              Store::InTheWay obstacle) {
  AggregateRequest request = asked;
  if (request.first_slot >= request.past_last_slot || request.past_last_slot > kSlots) {
    return Error(Reason::kBadRequest,
                 "invalid slot range for an aggregate: it must be non-empty and within 0 to 65536");
  }
  const ReaderMutexLock lock(engine_.mutex());
  RETURN_IF_ERROR(engine_.CheckOpen());
  const UserRange range(request.keyspace, request.start, request.end, request.first_slot,
                        request.past_last_slot);
  AggregatePage page;
  const std::string begin = FirstKey(request);
  if (begin >= range.past_last()) return page;
  if (engine_.range().frozen || engine_.range().sealed() || !engine_.range().Contains(begin))
    return NotOwned();
  rocksdb::ReadOptions options;
  options.total_order_seek = true;
  std::string end;
  const rocksdb::Slice lower(begin);
  rocksdb::Slice upper;
  options.iterate_lower_bound = &lower;
  options.iterate_upper_bound = &upper;
  std::unique_ptr<VersionIterator> rows;
  for (int round = 0; rows == nullptr; ++round) {
    // While there are transactions, a fixed timestamp keeps the count consistent.
    request.as_of = asked.as_of;
    if (!request.as_of && !locks_.empty()) request.as_of = applied_.visible_timestamp();
    if (obstacle == nullptr) request.as_of = BelowIntents(request.as_of);
    end = range.past_last();
    if (!engine_.range().end.empty() && engine_.range().end < end) end = engine_.range().end;
    auto first = obstacle == nullptr ? std::nullopt : locks_.IntentIn(begin, end, request.as_of);
    if (first && first->key == begin) {
      *obstacle = std::move(first);
      return Locked(**obstacle);
    }
    if (first) end = first->key;
    upper = end;
    rows = request.needs_values() ? IterateVersions(options) : IterateHeads(options);
    Status kept = safe_point_.CheckReadable(request.as_of);
    if (kept.ok()) continue;
    if (asked.as_of || round == kRetriesMax) return kept;
    rows.reset();
  }
  if (request.count_only && asked.as_of && !request.needs_values() &&
      engine_.database().indexed_since()) {
    KeyCounter counter(engine_.database(), safe_point_, caches_.counts, request.as_of);
    RETURN_IF_ERROR(engine_.LocateCorruption(counter.Count(*rows, begin, end, page)));
  } else {
    rows->Seek(lower);
    RETURN_IF_ERROR(engine_.LocateCorruption(
        CountRows(*rows, range, request, MillisecondsAt(request.as_of), page)));
  }
  if (!page.more && end != range.past_last()) {
    page.more = true;
    page.resume = end;
  }
  return page;
}

}  // namespace flotilla::kv
