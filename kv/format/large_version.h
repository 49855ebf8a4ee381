// The rows of a large version, from cluster version 7 on.
//
// A RocksDB iterator reads the value of every row that it stops at, even from a blob file. A large
// version therefore takes three adjacent rows, and iterators seek past the second:
//
//   head  version key                  u8 0x40 | varint bytes of the value | the version's header
//   body  version key ‖ 02 ‖ 8 × FF    the whole version (kv/format/version_codec.h)
//   tail  version key ‖ 03 ‖ 8 × FF    empty; an iterator that moves backwards stops here
//
// An encoded key ends in 01, so the ninth byte from the end tells a body or tail from a version.
// Each replica chooses the form of a version by itself. Nothing that replicas compare depends on
// it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "kv/format/key_codec.h"
#include "kv/format/version_codec.h"

namespace flotilla::kv {

// kEnd is only a target for seeks.
enum class VersionPart : std::uint8_t { kBody = 2, kTail = 3, kEnd = 4 };

inline constexpr std::string_view kPartKeyEnd = "\xff\xff\xff\xff\xff\xff\xff\xff";
inline constexpr std::size_t kPartSuffixBytes = 1 + kPartKeyEnd.size();
inline constexpr char kHeadMark = 0x40;

inline std::string PartKey(std::string_view version_key, VersionPart part) {
  return std::string(version_key).append(1, static_cast<char>(part)).append(kPartKeyEnd);
}

inline bool IsPartKey(std::string_view row_key) {
  if (row_key.size() <= kKeyspaceBytes + kTimestampBytes + kPartSuffixBytes) return false;
  const auto part = static_cast<VersionPart>(row_key[row_key.size() - kPartSuffixBytes]);
  return part >= VersionPart::kBody && part <= VersionPart::kEnd && row_key.ends_with(kPartKeyEnd);
}

// The key of the version that a row of `versions` belongs to.
inline std::string_view VersionKeyOfRow(std::string_view row_key) {
  return IsPartKey(row_key) ? row_key.substr(0, row_key.size() - kPartSuffixBytes) : row_key;
}

inline bool IsHead(std::string_view row) { return row.starts_with(kHeadMark); }

// Decodes a whole version or a head. A head leaves `version.value` empty.
inline bool DecodeVersionOrHead(std::string_view row, VersionView& version) {
  if (!IsHead(row)) return DecodeVersion(row, version);
  Reader reader(row.substr(1));
  std::uint64_t value_bytes = 0;
  if (!reader.Varint(value_bytes) || !DecodeVersion(reader.rest(), version)) return false;
  version.value_bytes = value_bytes;
  return version.value.empty() && !version.tombstone;
}

// Calls put(key, first part of the row, second part) for each row of a version, in key order.
template <class Put>
void ForEachRow(std::string_view version_key, std::string_view header, std::string_view value,
                bool large, Put put) {
  if (!large) return put(version_key, header, value);
  std::string head(1, kHeadMark);
  AppendVarint(head, value.size());
  put(version_key, head, header);
  put(PartKey(version_key, VersionPart::kBody), header, value);
  put(PartKey(version_key, VersionPart::kTail), std::string_view(), std::string_view());
}

}  // namespace flotilla::kv
