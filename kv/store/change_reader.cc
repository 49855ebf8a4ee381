#include "kv/store/change_reader.h"

#include <algorithm>
#include <cstdint>
#include <memory>
#include <tuple>
#include <utility>

#include "base/coding.h"
#include "base/planted.h"
#include "base/timestamp.h"
#include "kv/engine/table_profile.h"
#include "kv/format/key_codec.h"
#include "kv/mvcc/expiry_index.h"
#include "kv/mvcc/index_log.h"
#include "kv/mvcc/intact_history.h"
#include "kv/mvcc/visible_rows.h"

namespace flotilla::kv {
namespace {

// With more due rows in the expiry index, every key of the span is examined instead.
constexpr std::size_t kDueExpiriesMax = 20'000;
// These bound the time and the memory of one page's scan.
constexpr std::size_t kScannedKeysMax = 500'000;
constexpr std::size_t kFoundKeyBytesMax = 8 << 20;

// With more changed keys than this, the first ones soon limit the page by themselves.
constexpr std::size_t kLimitingKeysMax = 256;

// A previous value is assumed to be as large as the new one.
std::size_t NewBytesPerPage(const ChangesRequest& request) {
  return request.page_bytes / (request.previous_values ? 2 : 1);
}

// Takes the entry's value, and leaves the key to the caller.
Change ChangeOf(ChangeIndex::Entry& put, const ChangesRequest& request) {
  Change change{.timestamp = put.timestamp, .value = std::move(put.value).value_or("")};
  if (put.details == nullptr) return change;
  change.metadata = put.details->metadata;
  if (const auto& previous = put.details->previous; previous && request.previous_values) {
    change.previous_version = previous->version;
    change.previous_value = previous->value;
    change.previous_metadata = previous->metadata;
  }
  return change;
}

// The encoded key, if the request is for exactly one.
std::optional<std::string> OnlyKeyOf(const ChangesRequest& request) {
  const KeyspaceId keyspace = KeyspaceOf(request.start);
  const std::string key = IsHashed(keyspace) ? request.user_start : UserKeyAt(request.start);
  const bool one = IsHashed(keyspace) ? request.user_end == key + '\0'
                                      : request.end == RangeEnd(keyspace, key + '\0');
  return one && !key.empty() ? std::optional(EncodeKey(keyspace, key)) : std::nullopt;
}

}  // namespace

StatusOr<ChangesPage> ChangeReader::Read(const ChangesRequest& request, Store::InTheWay obstacle) {
  if (!request.after || request.start >= request.end || (request.as_of && obstacle == nullptr)) {
    return Error(Reason::kBadRequest,
                 "a read of changes needs a timestamp and a span that is not empty");
  }
  const ReaderMutexLock lock(engine_.mutex());
  RETURN_IF_ERROR(engine_.CheckOpen());
  const ShardRange& range = engine_.range();
  if (range.frozen || range.sealed() || !range.Contains(request.start))
    return WrongShard(engine_.group(), range);
  const Span span{.start = request.start,
                  .end = range.end.empty() ? request.end : std::min(request.end, range.end),
                  .user = {KeyspaceOf(request.start), request.user_start, request.user_end}};
  ChangesPage page{.end = span.end,
                   .through = request.as_of ? request.as_of : applied_.visible_timestamp()};
  if (page.through > request.after) {
    if (std::optional<Obstacle> intent = FindIntent(span, page.through)) {
      if (request.as_of) {
        *obstacle = std::move(intent);
        return Locked(**obstacle);
      }
      page.blocked_until = page.through;
      page.through = std::min(page.through, locks_.CompleteUpTo());
    }
  }
  page.through = std::max(page.through, request.after);

  ASSIGN_OR_RETURN(std::optional<Keys> expiring, FindExpiring(span, page.through));
  std::optional<ChangeIndex::Found> indexed = applier_.change_index().Find(
      request.after, page.through, request.previous_values,
      [&](std::string_view key) { return span.Contains(key); }, NewBytesPerPage(request));
  if (page.through == request.after) return page;
  Keys keys;
  Puts puts;
  if (indexed && expiring) {
    keys = std::move(indexed->keys);
    puts = std::move(indexed->puts);
    page.through = indexed->through;
  } else {
    if (MemoryOnlyReads::Active()) return NotInMemory();
    const StatusOr<bool> logged = ReadChangeLog(request, span, keys, page.through);
    RETURN_IF_ERROR(engine_.LocateCorruption(logged.status()));
    if (!*logged) {
      // A key that has expired has a later version, or still has its row in the expiry index.
      RETURN_IF_ERROR(engine_.LocateCorruption(
          ScanForKeys(span, expiring ? request.after : Timestamp(), keys, page.end)));
      RETURN_IF_ERROR(engine_.LocateCorruption(LimitByVersions(request, keys, page.through)));
    }
  }
  if (expiring) keys.insert(keys.end(), expiring->begin(), expiring->end());
  RETURN_IF_ERROR(
      engine_.LocateCorruption(Collect(request, span, std::move(keys), std::move(puts), page)));
  return page;
}

std::optional<Obstacle> ChangeReader::FindIntent(const Span& span, Timestamp as_of) const {
  if (locks_.empty() || Planted(Plant::kFeedPassesIntents)) return std::nullopt;
  if (!IsHashed(KeyspaceOf(span.start))) return locks_.IntentIn(span.start, span.end, as_of);
  for (Obstacle& intent : locks_.IntentsIn(span.start, span.end, as_of)) {
    if (span.Contains(intent.key)) return std::move(intent);
  }
  return std::nullopt;
}

StatusOr<std::optional<ChangeReader::Keys>> ChangeReader::FindExpiring(const Span& span,
                                                                       Timestamp as_of) const {
  std::optional<Keys> keys(std::in_place);
  const std::uint64_t first_ms = applier_.next_expiry_ms();
  if (first_ms == 0 || first_ms > MillisecondsOf(as_of) || Planted(Plant::kFeedSkipsExpiries)) {
    return keys;
  }
  const std::string end = ExpiryKey(MillisecondsOf(as_of) + 1, "");
  const rocksdb::Slice upper(end);
  rocksdb::ReadOptions options = WithReadTier({});
  options.iterate_upper_bound = &upper;
  const Database& database = engine_.database();
  const std::unique_ptr<rocksdb::Iterator> due = database.Iterate(options, database.meta());
  std::size_t rows = 0;
  for (due->Seek(ExpiryKey(first_ms, "")); due->Valid(); due->Next()) {
    if (++rows > kDueExpiriesMax) return std::optional<Keys>();
    const std::string_view row = due->key().ToStringView();
    const std::string_view key = row.substr(std::min(row.size(), end.size()));
    if (span.Contains(key)) keys->emplace_back(key);
  }
  RETURN_IF_ERROR(
      engine_.LocateCorruption(FromRocks(due->status(), "reading the index of expiring keys")));
  return keys;
}

StatusOr<bool> ChangeReader::HasManyKeys(const Span& span) const {
  const Database& database = engine_.database();
  rocksdb::ReadOptions options;
  options.total_order_seek = true;
  const std::unique_ptr<VersionIterator> heads = database.IterateHeads(options);
  VisibleRows newest(*heads);
  heads->Seek(span.start);
  for (std::size_t keys = 0; heads->Valid() && heads->key().compare(span.end) < 0;
       newest.NextKey()) {
    if (keys++ > database.index_chunk_rows() / 16) return true;
  }
  RETURN_IF_ERROR(FromRocks(heads->status(), "reading the version index"));
  return false;
}

StatusOr<bool> ChangeReader::ReadChangeLog(const ChangesRequest& request, const Span& span,
                                           Keys& keys, Timestamp& through) const {
  if (!engine_.database().indexed_since()) return false;
  ASSIGN_OR_RETURN(const bool many, HasManyKeys(span));
  IndexLogReader log(engine_.database(), IndexLog::kChanges);
  if (!many || request.after < safe_point_.value()) return false;
  std::size_t scanned = 0;
  std::size_t bytes = 0;
  RETURN_IF_ERROR(log.Scan(request.after, through,
                           [&](Timestamp at, std::string_view key, std::string_view row) {
                             if (at > through) return false;
                             if (span.Contains(key)) {
                               bytes += sizeof(Change) + keys.emplace_back(key).size();
                               if (std::uint64_t value_bytes = 0; Reader(row).Varint(value_bytes))
                                 bytes += value_bytes;
                             }
                             if (++scanned > kScannedKeysMax || bytes > NewBytesPerPage(request))
                               through = at;
                             return true;
                           }));
  return true;
}

Status ChangeReader::LimitByVersions(const ChangesRequest& request, const Keys& keys,
                                     Timestamp& through) const {
  if (keys.empty() || keys.size() > kLimitingKeysMax) return absl::OkStatus();
  const Database& database = engine_.database();
  rocksdb::ReadOptions options;
  options.total_order_seek = true;
  const std::unique_ptr<VersionIterator> rows = database.IterateHeads(options);
  for (const std::string& key : keys) {
    std::string oldest = key;
    AppendVersionSuffix(oldest, request.after.Next());
    rows->SeekForPrev(oldest);
    for (std::size_t bytes = 0; rows->Valid() && rows->key().starts_with(key); rows->Prev()) {
      std::string_view same;
      Timestamp at;
      VersionView version;
      if (!SplitVersionKey(rows->key().ToStringView(), same, at) || !rows->Decode(version))
        return Malformed();
      if (at > through) break;
      bytes += sizeof(Change) + key.size() + version.value_bytes;
      if (bytes > NewBytesPerPage(request)) through = at;
    }
    RETURN_IF_ERROR(FromRocks(rows->status(), "scanning for changes"));
  }
  return absl::OkStatus();
}

Status ChangeReader::ScanForKeys(const Span& span, Timestamp after, Keys& keys,
                                 std::string& end) const {
  rocksdb::ReadOptions options;
  options.total_order_seek = true;
  options.fill_cache = false;
  const rocksdb::Slice upper(span.end);
  options.iterate_upper_bound = &upper;
  options.table_filter = [after](const rocksdb::TableProperties& table) {
    const TableProfile profile = ProfileOf(table);
    return !profile.recorded || profile.newest > after;
  };
  const std::unique_ptr<VersionIterator> rows = engine_.database().IterateVersions(options);
  VisibleRows newest(*rows);
  std::size_t scanned = 0;
  std::size_t scanned_bytes = 0;
  std::size_t bytes = 0;
  for (rows->Seek(span.start); rows->Valid();) {
    std::string_view key;
    Timestamp timestamp;
    if (!SplitVersionKey(rows->key().ToStringView(), key, timestamp)) return Malformed();
    if (++scanned > kScannedKeysMax || scanned_bytes > kBytesLookedAtMax ||
        bytes > kFoundKeyBytesMax) {
      end = key;
      break;
    }
    if (const auto place = span.user.PlaceOf(key); place != UserRange::Place::kInside) {
      span.user.SkipForward(*rows, key, place);
      continue;
    }
    if (timestamp > after) bytes += sizeof(std::string) + keys.emplace_back(key).size();
    scanned_bytes += rows->value().size();
    newest.NextKey();
  }
  return FromRocks(rows->status(), "scanning for changes");
}

Status ChangeReader::CheckNothingLost(const ChangesRequest& request, const Span& span,
                                      const Keys& keys, VersionIterator* rows) const {
  Status too_old = safe_point_.CheckReadable(request.after);
  if (too_old.ok()) return too_old;
  const Timestamp safe_point = safe_point_.value();
  for (const std::string& key : keys) {
    ASSIGN_OR_RETURN(const Intact intact, FindIntact(key, request, safe_point, *rows));
    if (intact == Intact::kUnknown && !Planted(Plant::kWatchSkipsCollected)) return too_old;
  }
  const KeyspaceId keyspace = KeyspaceOf(request.start);
  const KeyspaceId ranged(keyspace.value() & ~kHashedBit);
  const std::string start =
      IsHashed(keyspace) ? RangeStart(ranged, request.user_start) : span.start;
  const std::string end = IsHashed(keyspace) ? RangeEnd(ranged, request.user_end) : span.end;
  // The end of a keyspace has nothing after the keyspace's bytes.
  const auto escaped = [](std::string_view bound) {
    return bound.substr(std::min(bound.size(), kKeyspaceBytes));
  };
  if (!applier_.deletions().MayHave(escaped(start), escaped(end), request.after, safe_point) ||
      Planted(Plant::kWatchSkipsDeletions)) {
    return absl::OkStatus();
  }
  // One key may have versions that prove more than the summary.
  const std::optional<std::string> only = OnlyKeyOf(request);
  if (!only || !span.Contains(*only)) return too_old;
  const std::unique_ptr<VersionIterator> own =
      engine_.database().IterateVersions(WithReadTier(PointReads()));
  ASSIGN_OR_RETURN(const Intact intact, FindIntact(*only, request, safe_point_.value(), *own));
  return intact == Intact::kYes ? Status() : too_old;
}

Status ChangeReader::Collect(const ChangesRequest& request, const Span& span, Keys keys, Puts puts,
                             ChangesPage& page) const {
  std::ranges::sort(keys);
  keys.erase(std::unique(keys.begin(), keys.end()), keys.end());
  std::erase_if(puts, [&](const auto& put) { return std::ranges::binary_search(keys, put.key); });
  // A transaction may be resolved twice.
  const auto identity = [](const ChangeIndex::Entry& put) {
    return std::tie(put.key, put.timestamp);
  };
  std::ranges::sort(puts, {}, identity);
  puts.erase(std::ranges::unique(puts, {}, identity).begin(), puts.end());

  const std::unique_ptr<VersionIterator> rows =
      keys.empty() ? nullptr : engine_.database().IterateVersions(WithReadTier(PointReads()));
  RETURN_IF_ERROR(CheckNothingLost(request, span, keys, rows.get()));
  ChangeCollector collector(request, page.through);
  auto put = puts.begin();
  for (auto read = keys.begin(); read != keys.end() || put != puts.end();) {
    const bool is_put = read == keys.end() || (put != puts.end() && put->key < *read);
    const std::string& key = is_put ? put->key : *read++;
    if (collector.full()) page.end = std::min(page.end, key);
    if (key >= page.end) break;
    if (!is_put) RETURN_IF_ERROR(collector.AddKey(key, *rows));
    for (; put != puts.end() && put->key == key; ++put) {
      RETURN_IF_ERROR(collector.AddPut(key, ChangeOf(*put, request)));
    }
  }
  collector.Finish(page);
  return absl::OkStatus();
}

}  // namespace flotilla::kv
