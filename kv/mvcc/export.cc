#include "kv/mvcc/export.h"

#include <algorithm>
#include <string>
#include <string_view>

#include "base/planted.h"
#include "base/timestamp.h"
#include "kv/engine/engine_errors.h"
#include "kv/format/key_codec.h"
#include "kv/format/row_block.h"
#include "kv/format/version_codec.h"
#include "kv/mvcc/page_builder.h"

namespace flotilla::kv {
namespace {

// Bounds the time of a page in which few keys have changed.
constexpr std::size_t kExportKeysMax = 500'000;
// After stepping over this many unwanted versions of a key, a seek is cheaper.
constexpr int kExportStepsMax = 16;

bool IsExported(const ExportRequest& request, const VersionView& version) {
  if (!request.history) return version.Exists(MillisecondsOf(request.as_of));
  if (version.tombstone && Planted(Plant::kBackupDeletionsOmitted)) return false;
  // The tombstone of an expired key says nothing that the put's expiry does not.
  return !version.tombstone || version.expires_at_ms == 0;
}

// Only the version that is visible at the export's timestamp is safe from garbage collection.
StatusOr<bool> ReadExportedValue(VersionIterator& rows, bool visible, VersionView& version) {
  if (!visible) return rows.ReadValueIfKept(version);
  RETURN_IF_ERROR(rows.ReadValue(version));
  return true;
}

}  // namespace

Status ExportPageOf(VersionIterator& rows, const ExportRequest& request, ExportPage& page) {
  const std::size_t page_bytes = std::min<std::uint64_t>(request.page_bytes, kRowBlockBytes);
  std::string current;
  std::size_t keys = 0;
  int steps = 0;
  bool key_done = false;
  bool first_of_key = false;
  for (rows.Seek(request.start); rows.Valid();) {
    const std::string_view version_key(rows.key().data(), rows.key().size());
    std::string_view key;
    Timestamp timestamp;
    if (!SplitVersionKey(version_key, key, timestamp)) return Malformed();
    if (key != current) {
      if (page.block.size() >= std::max<std::size_t>(page_bytes, 1) || keys++ == kExportKeysMax) {
        page.resume = key;
        break;
      }
      current = key;
      key_done = false;
      first_of_key = request.start <= key;
      steps = 0;
    }
    key_done = key_done || timestamp <= request.since;
    const bool too_new = timestamp > request.as_of && !Planted(Plant::kBackupReadsNewest);
    if (key_done || too_new) {
      if (++steps % kExportStepsMax != 0) {
        rows.Next();
        continue;
      }
      std::string target = current;
      AppendVersionSuffix(target, key_done ? Timestamp() : request.as_of);
      rows.Seek(target);
      continue;
    }
    if (page.block.size() > 2 * page_bytes) {
      page.resume = version_key;
      page.splits_key = true;
      break;
    }
    VersionView version;
    if (!rows.Decode(version)) return Malformed();
    const bool leased =
        !request.key_metadata && version.metadata.lease != 0 && HasRevisions(KeyspaceOf(key));
    version.tombstone = version.tombstone || leased;
    bool exported = IsExported(request, version);
    if (exported && !leased && !request.keys_only) {
      ASSIGN_OR_RETURN(exported, ReadExportedValue(rows, first_of_key, version));
    }
    if (exported) {
      AppendBlockRow(page.block,
                     {.key = key.substr(kKeyspaceBytes),
                      .timestamp = timestamp,
                      .deleted = version.tombstone,
                      .expires_at_ms = version.expires_at_ms,
                      .value = request.keys_only ? "" : version.value,
                      .metadata = request.key_metadata ? version.metadata : KeyMetadata()});
      ++page.rows;
    }
    first_of_key = false;
    // No read needs the versions beneath, and some of them may have been collected.
    key_done = !request.history || (!request.since && timestamp <= page.complete_since);
    rows.Next();
  }
  page.raw_bytes = page.block.size();
  return FromRocks(rows.status(), "exporting versions");
}

}  // namespace flotilla::kv
