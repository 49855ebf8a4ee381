// The value of one version in the `versions` column family.
//
//   u8 kind: 1 put, 2 tombstone, | 0x10 when an expiry follows (of a tombstone: that the key had,
//   when its time has come), | 0x20 when a transaction id follows, | 0x80 when metadata follows
//   [expiry: fixed64, milliseconds of replicated time] [transaction id: fixed64]
//   [metadata: created, updates and lease as varints] value (puts): the rest
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/coding.h"
#include "base/timestamp.h"
#include "base/types.h"
#include "kv/types/key_metadata.h"

namespace flotilla::kv {

struct VersionView {
  bool tombstone = false;
  std::uint64_t expires_at_ms = 0;  // 0: never
  std::uint64_t transaction = 0;    // 0: none
  std::string_view value;
  // The size of the value, even if it was not read (kv/format/large_version.h).
  std::size_t value_bytes = 0;
  KeyMetadata metadata = {};

  // Visible at this replicated time.
  bool Exists(std::uint64_t now_ms) const {
    return !tombstone && (expires_at_ms == 0 || expires_at_ms > now_ms);
  }
};

inline constexpr std::uint8_t kPutVersion = 1;
inline constexpr std::uint8_t kTombstoneVersion = 2;
inline constexpr std::uint8_t kVersionHasExpiry = 0x10;
inline constexpr std::uint8_t kVersionHasTransaction = 0x20;
inline constexpr std::uint8_t kVersionHasMetadata = 0x80;

// The bytes before a version's value, so that the value itself need not be copied. `transaction`:
// that wrote it; 0: none did.
inline std::string VersionHeader(std::uint8_t kind, std::uint64_t expires_at_ms,
                                 std::uint64_t transaction, const KeyMetadata& metadata = {}) {
  std::string out;
  out.push_back(static_cast<char>(kind | (expires_at_ms != 0 ? kVersionHasExpiry : 0) |
                                  (transaction != 0 ? kVersionHasTransaction : 0) |
                                  (metadata.empty() ? 0 : kVersionHasMetadata)));
  if (expires_at_ms != 0) AppendFixed64(out, expires_at_ms);
  if (transaction != 0) AppendFixed64(out, transaction);
  if (metadata.empty()) return out;
  AppendVarint(out, metadata.created.value());
  AppendVarint(out, metadata.updates);
  AppendVarint(out, metadata.lease);
  return out;
}

inline bool DecodeVersion(std::string_view bytes, VersionView& version) {
  Reader reader(bytes);
  std::uint8_t head = 0;
  if (!reader.Byte(head)) return false;
  // An unknown flag stays in `kind`, and is refused with it.
  const std::uint8_t kind =
      head & ~(kVersionHasExpiry | kVersionHasTransaction | kVersionHasMetadata);
  if (kind != kPutVersion && kind != kTombstoneVersion) return false;
  version.tombstone = kind == kTombstoneVersion;
  version.expires_at_ms = 0;
  if ((head & kVersionHasExpiry) != 0 && !reader.Fixed64(version.expires_at_ms)) return false;
  version.transaction = 0;
  if ((head & kVersionHasTransaction) != 0 && !reader.Fixed64(version.transaction)) return false;
  KeyMetadata& metadata = version.metadata = {};
  if ((head & kVersionHasMetadata) != 0 &&
      !(reader.Varint(metadata.created) && reader.Varint(metadata.updates) &&
        reader.Varint(metadata.lease))) {
    return false;
  }
  version.value = reader.rest();
  version.value_bytes = version.value.size();
  return true;
}

}  // namespace flotilla::kv
