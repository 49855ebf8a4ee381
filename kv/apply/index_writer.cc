#include "kv/apply/index_writer.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "base/planted.h"
#include "kv/format/index_rows.h"

namespace flotilla::kv {
namespace {

constexpr char kIndexKey[] = "index";
constexpr char kIndexing[] = "indexing versions";
// The group's writes wait for a slice.
constexpr std::size_t kIndexSliceBytesMax = 2 << 20;

rocksdb::ReadOptions UncachedReads() {
  rocksdb::ReadOptions options;
  options.total_order_seek = true;
  options.fill_cache = false;
  return options;
}

Status AddHeadAndChanges(const Database& database, std::string_view version_key,
                         const VersionView& version, rocksdb::WriteBatch& batch) {
  std::string_view key;
  Timestamp at;
  if (!SplitVersionKey(version_key, key, at)) return Malformed();
  std::string size;
  AppendVarint(size, version.value_bytes);
  std::string head = version.tombstone ? "" : kHeadMark + size;
  head += VersionHeader(version.tombstone ? kTombstoneVersion : kPutVersion, version.expires_at_ms,
                        version.transaction, version.metadata);
  const auto put = [&](std::string_view row_key, std::string_view row) {
    return FromRocks(batch.Put(database.index(), row_key, row), kIndexing);
  };
  RETURN_IF_ERROR(put(version_key, head));
  if (version.expires_at_ms > MillisecondsOf(at) && !Planted(Plant::kExpiryNotIndexed)) {
    const Timestamp expiry(version.expires_at_ms << kTimestampCounterBits);
    RETURN_IF_ERROR(put(IndexLogKey(IndexLog::kChanges, expiry, key), size));
  }
  return put(IndexLogKey(IndexLog::kChanges, at, key), size);
}

// A compaction drops a tombstone if its tables have nothing beneath it. So where a slice continues
// with the older versions of a key, their heads must not reach a table without its tombstones.
Status RewriteTombstones(const Database& database, rocksdb::Iterator& heads, std::string_view start,
                         std::string_view end, rocksdb::WriteBatch& batch) {
  if (Planted(Plant::kTombstoneHeadLeftBehind)) return absl::OkStatus();
  for (heads.Seek(start); heads.Valid() && heads.key().compare(end) < 0; heads.Next()) {
    VersionView version;
    if (!DecodeVersionOrHead(heads.value().ToStringView(), version)) return Malformed();
    if (!version.tombstone) continue;
    RETURN_IF_ERROR(FromRocks(batch.Put(database.index(), heads.key(), heads.value()), kIndexing));
  }
  return FromRocks(heads.status(), kIndexing);
}

}  // namespace

bool IndexWriter::IsWanted(const ShardRange& range) {
  return HasRevisions(KeyspaceOf(range.start)) && !range.end.empty() && !range.frozen;
}

std::string IndexWriter::Position::RowKey() const {
  std::string row_key = key;
  if (at != kNewest) AppendVersionSuffix(row_key, at);
  return row_key;
}

Status IndexWriter::Load(Database& database) {
  ASSIGN_OR_RETURN(const std::optional<std::string> row, database.ReadMeta(kIndexKey, kIndexing));
  std::optional<Position> next;
  if (row) {
    if (row->size() < kTimestampBytes)
      return Error(Reason::kDataDamaged, "the state of the version index is malformed");
    next = Position{row->substr(kTimestampBytes), Timestamp(LoadFixed64(row->data()))};
  }
  MoveTo(database, std::move(next));
  return absl::OkStatus();
}

void IndexWriter::MoveTo(Database& database, std::optional<Position> next) {
  next_ = std::move(next);
  const bool complete = next_ && next_->key == kKeysEnd;
  database.set_indexed_since(complete ? std::optional(next_->at) : std::nullopt);
}

Status IndexWriter::Save(const Database& database, const Position& next,
                         rocksdb::WriteBatch& batch) {
  std::string row;
  AppendFixed64(row, next.at.value());
  return FromRocks(batch.Put(database.meta(), kIndexKey, row + next.key), kIndexing);
}

Status IndexWriter::Add(const Database& database, std::string_view version_key,
                        std::string_view header, std::size_t value_bytes, Presence before,
                        rocksdb::WriteBatch& batch) {
  std::string_view key;
  Timestamp at;
  VersionView version;
  if (!SplitVersionKey(version_key, key, at) || !DecodeVersion(header, version)) return Malformed();
  version.value_bytes = value_bytes;
  RETURN_IF_ERROR(AddHeadAndChanges(database, version_key, version, batch));
  const Presence after = PresenceOf(!version.tombstone, version.expires_at_ms);
  CountChange change = CountChange::kUnknown;
  if (before != Presence::kExpiring && after != Presence::kExpiring) {
    if (before == after || (version.tombstone && Planted(Plant::kDeletionNotCounted)))
      return absl::OkStatus();
    change = version.tombstone ? CountChange::kDeleted : CountChange::kCreated;
  }
  return FromRocks(batch.Put(database.index(), IndexLogKey(IndexLog::kCounts, at, key),
                             std::string(1, static_cast<char>(change))),
                   kIndexing);
}

Status IndexWriter::Invalidate(Database& database, std::string_view from,
                               rocksdb::WriteBatch& batch) {
  if (!next_ || Planted(Plant::kIndexNotRebuilt)) return absl::OkStatus();
  if (from <= next_->key) MoveTo(database, Position{std::string(from)});
  return Save(database, *next_, batch);
}

StatusOr<std::size_t> IndexWriter::Build(Database& database, const Slice& slice) {
  rocksdb::WriteBatch batch;
  const Position from =
      next_ && next_->key >= slice.range.start ? *next_ : Position{slice.range.start};
  ASSIGN_OR_RETURN(Position to, LimitByHeads(database, slice, from));
  std::vector<std::string> copied;
  ASSIGN_OR_RETURN(to, CopyVersions(database, slice, from, std::move(to), copied, batch));
  // Other heads are from an earlier time at which the group had these keys.
  const std::string end = to.RowKey();
  const std::unique_ptr<rocksdb::Iterator> heads =
      database.Iterate(UncachedReads(), database.index());
  RETURN_IF_ERROR(RewriteTombstones(database, *heads, from.key, from.RowKey(), batch));
  for (heads->Seek(from.RowKey()); heads->Valid() && heads->key().compare(end) < 0; heads->Next()) {
    if (std::ranges::binary_search(copied, heads->key().ToStringView()) ||
        Planted(Plant::kStaleHeadsKept))
      continue;
    RETURN_IF_ERROR(FromRocks(batch.Delete(database.index(), heads->key()), kIndexing));
  }
  RETURN_IF_ERROR(FromRocks(heads->status(), kIndexing));
  if (to.key >= slice.range.end) to = {std::string(kKeysEnd), slice.now};
  RETURN_IF_ERROR(Save(database, to, batch));
  RETURN_IF_ERROR(database.Write(batch));
  MoveTo(database, std::move(to));
  return batch.GetDataSize();
}

StatusOr<IndexWriter::Position> IndexWriter::LimitByHeads(const Database& database,
                                                          const Slice& slice,
                                                          const Position& from) {
  const std::unique_ptr<rocksdb::Iterator> heads =
      database.Iterate(UncachedReads(), database.index());
  heads->Seek(from.RowKey());
  for (std::size_t rows = 0; heads->Valid() && heads->key().compare(slice.range.end) < 0;
       heads->Next()) {
    if (rows++ < database.index_chunk_rows()) continue;
    std::string_view key;
    Timestamp at;
    if (!SplitVersionKey(heads->key().ToStringView(), key, at)) return Malformed();
    return Position{std::string(key), at};
  }
  RETURN_IF_ERROR(FromRocks(heads->status(), kIndexing));
  return Position{slice.range.end};
}

// It leaves out what was superseded at the safe point. The index may already have lost the
// tombstone that hides such a version.
StatusOr<IndexWriter::Position> IndexWriter::CopyVersions(const Database& database,
                                                          const Slice& slice, const Position& from,
                                                          Position limit,
                                                          std::vector<std::string>& copied,
                                                          rocksdb::WriteBatch& batch) {
  const std::string start = from.RowKey();
  const std::string end = limit.RowKey();
  const std::unique_ptr<VersionIterator> rows = database.IterateVersions(UncachedReads());
  rows->Seek(Position{from.key, std::max(from.at, slice.safe_point)}.RowKey());
  for (std::size_t bytes = 0; rows->Valid() && rows->key().compare(end) < 0;) {
    const std::string_view version_key = rows->key().ToStringView();
    std::string_view key;
    Timestamp at;
    VersionView version;
    if (!SplitVersionKey(version_key, key, at) || !rows->Decode(version)) return Malformed();
    if (copied.size() == database.index_chunk_rows() || bytes > kIndexSliceBytesMax)
      return Position{std::string(key), at};
    if (version_key >= start) {
      RETURN_IF_ERROR(AddHeadAndChanges(database, version_key, version, batch));
      bytes += copied.emplace_back(version_key).size() + rows->value().size();
    }
    if (at > slice.safe_point) {
      rows->Next();
    } else {
      rows->Seek(Position{std::string(key), Timestamp()}.RowKey());
    }
  }
  RETURN_IF_ERROR(FromRocks(rows->status(), kIndexing));
  return limit;
}

}  // namespace flotilla::kv
