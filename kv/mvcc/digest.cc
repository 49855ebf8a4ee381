#include "kv/mvcc/digest.h"

#include <algorithm>
#include <string>
#include <string_view>

#include "base/planted.h"
#include "base/stable_hash.h"
#include "base/timestamp.h"
#include "kv/format/index_rows.h"
#include "kv/format/key_codec.h"
#include "kv/format/version_codec.h"
#include "kv/mvcc/page_builder.h"
#include "kv/mvcc/visible_rows.h"

namespace flotilla::kv {
namespace {

bool IsBeforeEnd(const rocksdb::Iterator& rows, const DigestRequest& request) {
  return rows.Valid() && (request.end.empty() || rows.key().compare(request.end) < 0);
}

bool IsFull(const DigestPage& page, const DigestRequest& request) {
  return page.bytes_read >= std::max<std::uint64_t>(request.bytes_max, 1);
}

void AddToDigest(std::string_view key, std::string_view row, const DigestRequest& request,
                 DigestPage& page) {
  const std::uint64_t digest = StableHash(row, StableHash(key));
  page.digest += digest;
  if (request.list_rows) page.rows.push_back({.key = std::string(key), .digest = digest});
}

// Calls `visit(key, timestamp, version)` for the versions of one page that count.
template <class Visit>
Status VisitVersions(VersionIterator& rows, const ShardRange& range, const DigestRequest& request,
                     DigestPage& page, Visit visit) {
  VisibleRows keys(rows);
  for (rows.Seek(std::max(request.start, range.start)); IsBeforeEnd(rows, request);) {
    std::string_view key;
    Timestamp timestamp;
    VersionView version;
    if (!SplitVersionKey(rows.key().ToStringView(), key, timestamp)) return Malformed();
    if (!range.Contains(key)) break;
    if (IsFull(page, request)) {
      // Replicas have different versions up to the horizon, so no page ends among those.
      page.resume = key;
      AppendVersionSuffix(page.resume, std::max(timestamp, request.horizon));
      break;
    }
    if (!rows.Decode(version)) return Malformed();
    const bool recent = timestamp > request.horizon;
    const bool expiry = version.tombstone && version.expires_at_ms != 0;
    if (recent ? !expiry || Planted(Plant::kVerifyCountsExpiries)
               : version.Exists(MillisecondsOf(request.horizon))) {
      RETURN_IF_ERROR(visit(key, timestamp, version));
    }
    page.bytes_read += rows.key().size() + rows.stored().size();
    if (recent) {
      rows.Next();
    } else {
      keys.NextKey();
    }
  }
  return absl::OkStatus();
}

std::uint64_t DigestOfHead(const VersionIterator& rows, const VersionView& version) {
  return StableHash(VersionHeader(version.tombstone ? kTombstoneVersion : kPutVersion,
                                  version.expires_at_ms, version.transaction, version.metadata),
                    StableHash(rows.key().ToStringView(), version.value_bytes));
}

Status IndexMismatch() {
  return Error(Reason::kDataDamaged, "the version index does not match the stored versions");
}

Status CheckChangeRow(rocksdb::Iterator& changes, std::string_view key, Timestamp at) {
  const std::string row_key = IndexLogKey(IndexLog::kChanges, at, key);
  changes.Seek(row_key);
  return changes.Valid() && changes.key() == row_key ? Status() : IndexMismatch();
}

Status CheckCountRow(const IndexRows& index, std::string_view key, Timestamp at,
                     const VersionView& version) {
  const std::string row_key = IndexLogKey(IndexLog::kCounts, at, key);
  rocksdb::Iterator& log = *index.logs;
  log.Seek(row_key);
  std::optional<CountChange> logged;
  if (log.Valid() && log.key() == row_key && !log.value().empty())
    logged = static_cast<CountChange>(log.value()[0]);
  if (logged == CountChange::kUnknown) return absl::OkStatus();

  std::string older_key(key);
  AppendVersionSuffix(older_key, at.Previous());
  index.heads->Seek(older_key);
  std::string_view found;
  Timestamp unused;
  VersionView older;
  const bool existed =
      index.heads->Valid() && SplitVersionKey(index.heads->key().ToStringView(), found, unused) &&
      found == key && index.heads->Decode(older) && older.Exists(MillisecondsOf(at));
  std::optional<CountChange> expected;
  if (existed == version.tombstone)
    expected = existed ? CountChange::kDeleted : CountChange::kCreated;
  return logged == expected ? Status() : IndexMismatch();
}

// `digest` is the sum of what the heads of the request's whole span should have.
Status CheckHeads(VersionIterator& heads, const ShardRange& range, DigestRequest request,
                  std::uint64_t digest) {
  request.bytes_max = UINT64_MAX;
  DigestPage unused;
  const auto subtract = [&](std::string_view, Timestamp, const VersionView& version) {
    digest -= DigestOfHead(heads, version);
    return Status();
  };
  RETURN_IF_ERROR(VisitVersions(heads, range, request, unused, subtract));
  return digest == 0 ? Status() : IndexMismatch();
}

}  // namespace

StatusOr<DigestPage> DigestVersions(VersionIterator& rows, const std::optional<IndexRows>& index,
                                    const ShardRange& range, const DigestRequest& request) {
  DigestPage page;
  std::uint64_t heads = 0;
  const auto add = [&](std::string_view key, Timestamp at, VersionView& version) -> Status {
    if (index) heads += DigestOfHead(rows, version);
    if (index && at > request.horizon) RETURN_IF_ERROR(CheckChangeRow(*index->logs, key, at));
    if (index && at > std::max(request.horizon, index->since))
      RETURN_IF_ERROR(CheckCountRow(*index, key, at, version));
    RETURN_IF_ERROR(rows.ReadValue(version));
    AddToDigest(rows.key().ToStringView(), rows.stored(), request, page);
    return absl::OkStatus();
  };
  RETURN_IF_ERROR(VisitVersions(rows, range, request, page, add));
  if (!index) return page;
  DigestRequest span = request;
  if (!page.resume.empty()) span.end = page.resume;
  if (span.end.empty()) span.end = kKeysEnd;
  RETURN_IF_ERROR(CheckHeads(*index->heads, range, std::move(span), heads));
  return page;
}

DigestPage DigestLocks(rocksdb::Iterator& rows, const DigestRequest& request) {
  DigestPage page;
  for (rows.Seek(request.start); IsBeforeEnd(rows, request); rows.Next()) {
    if (IsFull(page, request)) {
      page.resume = rows.key().ToString();
      break;
    }
    page.bytes_read += rows.key().size() + rows.value().size();
    AddToDigest(rows.key().ToStringView(), rows.value().ToStringView(), request, page);
  }
  return page;
}

}  // namespace flotilla::kv
