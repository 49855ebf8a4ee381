// The file format of bbolt, the B+tree that etcd stores its data in. Integers are little-endian.
//
//   page    u64 id | u16 kind | u16 elements | u32 further pages that it occupies | body
//   meta    u32 magic | u32 version | u32 page size | u32 flags | bucket | u64 freelist page |
//           u64 pages in use | u64 transaction | u64 checksum of the fields before it
//   branch  elements of u32 offset | u32 key size | u64 child page, then their keys
//   leaf    elements of u32 flags | u32 offset | u32 key size | u32 value size, then their data
//   bucket  u64 root page | u64 sequence. If the root is 0, a leaf page follows inline.
//
// Pages 0 and 1 are meta pages. Their bucket is the tree of all named buckets. An offset counts
// from the start of its element.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>

namespace flotilla::archive::bolt {

inline constexpr std::uint32_t kMagic = 0xED0CDAED;
inline constexpr std::uint32_t kVersion = 2;

inline constexpr std::size_t kPageHeaderBytes = 16;
inline constexpr std::size_t kElementBytes = 16;
inline constexpr std::size_t kBucketBytes = 16;
// Without the checksum.
inline constexpr std::size_t kMetaBytes = 56;

enum class PageKind : std::uint16_t { kBranch = 1, kLeaf = 2, kMeta = 4, kFreelist = 16 };

// The flag of a leaf element whose value is a bucket.
inline constexpr std::uint32_t kBucketFlag = 1;

// 64-bit FNV-1a.
inline std::uint64_t MetaChecksum(std::string_view meta) {
  std::uint64_t hash = 0xcbf29ce484222325;
  for (const char byte : meta) hash = (hash ^ static_cast<unsigned char>(byte)) * 0x100000001b3;
  return hash;
}

}  // namespace flotilla::archive::bolt
