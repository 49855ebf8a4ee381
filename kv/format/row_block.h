// Row blocks: sorted versions of one keyspace, as backups store them and restores ingest them.
//
//   row = prefixed key | timestamp | u8 kind | for a put: expiry, prefixed value
//         | for kinds 3 and 4, from cluster version 14 on: created, updates, lease
//
// Integers are varints. The key is the encoded key (key_codec.h) without its keyspace, so a block
// can be restored into another keyspace. Rows are sorted by key, and newest first within a key.
// The stored form of a block is one Zstandard frame with its size and checksum.
//
// This header has no source file, so that kvctl can read backups without linking RocksDB.
#pragma once

#include <zstd.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "base/check.h"
#include "base/coding.h"
#include "base/types.h"
#include "kv/types/key_metadata.h"

namespace flotilla::kv {

// Writers end a block at the first key after this many bytes.
inline constexpr std::size_t kRowBlockBytes = 4 << 20;
// Readers refuse a larger block. It leaves room for one more row with the largest value.
inline constexpr std::size_t kRowBlockBytesMax = 20 << 20;

enum class BlockRowKind : std::uint8_t { kPut = 1, kDeletion, kPutWithMetadata, kPutAtOwnVersion };

struct BlockRow {
  std::string_view key = {};
  Timestamp timestamp = {};
  bool deleted = false;
  // Cluster time; 0 means never.
  std::uint64_t expires_at_ms = 0;
  std::string_view value = {};
  KeyMetadata metadata = {};
  // Only in an ingestion: the put is stored at `timestamp`. Its key must never have had a version.
  bool keeps_version = false;

  bool ExistsAt(std::uint64_t now_ms) const {
    return !deleted && (expires_at_ms == 0 || expires_at_ms > now_ms);
  }
};

inline void AppendBlockRow(std::string& block, const BlockRow& row) {
  AppendPrefixed(block, row.key);
  AppendVarint(block, row.timestamp.value());
  BlockRowKind kind = row.metadata.empty() ? BlockRowKind::kPut : BlockRowKind::kPutWithMetadata;
  if (row.keeps_version) kind = BlockRowKind::kPutAtOwnVersion;
  block.push_back(static_cast<char>(row.deleted ? BlockRowKind::kDeletion : kind));
  if (row.deleted) return;
  AppendVarint(block, row.expires_at_ms);
  AppendPrefixed(block, row.value);
  if (kind == BlockRowKind::kPut) return;
  AppendVarint(block, row.metadata.created.value());
  AppendVarint(block, row.metadata.updates);
  AppendVarint(block, row.metadata.lease);
}

// Returns false if the bytes are malformed. The row points into them.
inline bool ReadBlockRow(Reader& reader, BlockRow& row) {
  row = {};
  std::uint8_t byte = 0;
  if (!reader.Prefixed(row.key) || !reader.Varint(row.timestamp) || !reader.Byte(byte))
    return false;
  const auto kind = static_cast<BlockRowKind>(byte);
  row.deleted = kind == BlockRowKind::kDeletion;
  row.keeps_version = kind == BlockRowKind::kPutAtOwnVersion;
  if (row.deleted) return true;
  if (!reader.Varint(row.expires_at_ms) || !reader.Prefixed(row.value)) return false;
  if (kind != BlockRowKind::kPutWithMetadata && !row.keeps_version)
    return kind == BlockRowKind::kPut;
  return reader.Varint(row.metadata.created) && reader.Varint(row.metadata.updates) &&
         reader.Varint(row.metadata.lease);
}

inline std::string CompressBlock(std::string_view block) {
  const std::unique_ptr<ZSTD_CCtx, decltype(&ZSTD_freeCCtx)> context(ZSTD_createCCtx(),
                                                                     ZSTD_freeCCtx);
  ZSTD_CCtx_setParameter(context.get(), ZSTD_c_compressionLevel, 1);
  ZSTD_CCtx_setParameter(context.get(), ZSTD_c_checksumFlag, 1);
  std::string frame(ZSTD_compressBound(block.size()), '\0');
  const std::size_t size =
      ZSTD_compress2(context.get(), frame.data(), frame.size(), block.data(), block.size());
  CHECK(ZSTD_isError(size) == 0) << ZSTD_getErrorName(size);
  frame.resize(size);
  return frame;
}

// Returns nothing if the frame is corrupt or holds more than `bytes_max`.
inline std::optional<std::string> DecompressBlock(std::string_view frame,
                                                  std::size_t bytes_max = kRowBlockBytesMax) {
  // Zstandard's two error values are larger than any limit.
  const std::uint64_t size = ZSTD_getFrameContentSize(frame.data(), frame.size());
  if (size > bytes_max) return std::nullopt;
  std::string block(size, '\0');
  if (ZSTD_decompress(block.data(), size, frame.data(), frame.size()) != size) return std::nullopt;
  return block;
}

}  // namespace flotilla::kv
