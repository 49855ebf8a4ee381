#include "kv/mvcc/digest.h"

#include <algorithm>
#include <string>
#include <string_view>

#include "base/planted.h"
#include "base/stable_hash.h"
#include "base/timestamp.h"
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

void AddToDigest(const rocksdb::Iterator& rows, const DigestRequest& request, DigestPage& page) {
  const std::string_view key = rows.key().ToStringView();
  const std::uint64_t digest = StableHash(rows.value().ToStringView(), StableHash(key));
  page.digest += digest;
  if (request.list_rows) page.rows.push_back({.key = std::string(key), .digest = digest});
}

}  // namespace

StatusOr<DigestPage> DigestVersions(rocksdb::Iterator& rows, const ShardRange& range,
                                    const DigestRequest& request) {
  DigestPage page;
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
    if (!DecodeVersion(rows.value().ToStringView(), version)) return Malformed();
    page.bytes_read += rows.key().size() + rows.value().size();
    if (timestamp > request.horizon) {
      const bool expiry = version.tombstone && version.expires_at_ms != 0;
      if (!expiry || Planted(Plant::kVerifyCountsExpiries)) AddToDigest(rows, request, page);
      rows.Next();
    } else {
      if (version.Exists(MillisecondsOf(request.horizon))) AddToDigest(rows, request, page);
      keys.NextKey();
    }
  }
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
    AddToDigest(rows, request, page);
  }
  return page;
}

}  // namespace flotilla::kv
