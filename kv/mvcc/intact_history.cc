#include "kv/mvcc/intact_history.h"

#include <optional>

#include "base/timestamp.h"
#include "kv/engine/database.h"
#include "kv/format/key_codec.h"

namespace flotilla::kv {

StatusOr<Intact> FindIntact(std::string_view encoded_key, const ChangesRequest& request,
                            Timestamp safe_point, VersionIterator& rows) {
  // The metadata of the put visited last. Its count of updates tells whether a version is missing.
  std::optional<KeyMetadata> newer;
  SeekVersion(rows, encoded_key, safe_point);
  KeyVersions versions(rows, encoded_key);
  Timestamp timestamp;
  for (VersionView version; versions.Next(timestamp, version);) {
    // The tombstone of an expired key is written after the change.
    const bool marks_expiry = version.tombstone && version.expires_at_ms != 0;
    const bool seen =
        request.after >=
        (marks_expiry ? TimestampAt(std::chrono::milliseconds(version.expires_at_ms)) : timestamp);
    if (newer && newer->updates == 0) {
      return version.tombstone && seen ? Intact::kUnlessDeleted : Intact::kUnknown;
    }
    if (newer &&
        (version.tombstone || version.metadata.OfNextPut(timestamp, newer->lease) != newer)) {
      return Intact::kUnknown;
    }
    if (seen) return Intact::kYes;
    if (version.tombstone || !HasRevisions(KeyspaceOf(encoded_key))) return Intact::kUnknown;
    newer = version.metadata;
  }
  RETURN_IF_ERROR(versions.status());
  if (!newer || newer->updates == 0) return Intact::kUnlessDeleted;
  // Only the put that created the key is missing.
  const bool seen = newer->updates == 1 && newer->created <= request.after;
  return seen && !request.previous_values ? Intact::kYes : Intact::kUnknown;
}

}  // namespace flotilla::kv
