#include "kv/mvcc/history.h"

#include <optional>
#include <string>

#include "kv/engine/database.h"
#include "kv/format/key_codec.h"
#include "kv/format/version_codec.h"
#include "kv/mvcc/page_builder.h"
#include "kv/types/limits.h"

namespace flotilla::kv {
namespace {

VersionKind KindOf(const VersionView& version) {
  if (!version.tombstone) return VersionKind::kPut;
  return version.expires_at_ms != 0 ? VersionKind::kExpired : VersionKind::kDeleted;
}

}  // namespace

Status ReadHistory(VersionIterator& rows, std::string_view encoded, const HistoryRequest& request,
                   HistoryPage& page) {
  const std::uint32_t limit = request.limit == 0 ? kHistoryVersionsDefault : request.limit;
  std::optional<Successor> successor;
  if (request.before) successor = Successor{.timestamp = request.before};
  std::size_t bytes = 0;
  for (bool there = SeekVersion(rows, encoded, request.before); there; rows.Next()) {
    if (!rows.Valid()) break;
    std::string_view key;
    Timestamp timestamp;
    if (!SplitVersionKey({rows.key().data(), rows.key().size()}, key, timestamp)) {
      return Malformed();
    }
    if (key != encoded) break;
    VersionView version;
    if (!rows.Decode(version)) return Malformed();
    const Successor self{
        .timestamp = timestamp, .kind = KindOf(version), .transaction = TxnId(version.transaction)};
    // The one that the page before ended with.
    if (!request.before || timestamp < request.before) {
      bytes += encoded.size() + version.value_bytes;
      if (page.versions.size() == limit || (bytes > kScanBytesMax && !page.versions.empty())) {
        page.more = true;
        break;
      }
      ASSIGN_OR_RETURN(const bool kept, rows.ReadValueIfKept(version));
      if (!kept) continue;
      page.versions.push_back({.timestamp = timestamp,
                               .kind = self.kind,
                               .transaction = self.transaction,
                               .expires_at_ms = version.expires_at_ms,
                               .value = std::string(version.value),
                               .superseded = successor});
    }
    successor = self;
  }
  return absl::OkStatus();
}

}  // namespace flotilla::kv
