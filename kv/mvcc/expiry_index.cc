#include "kv/mvcc/expiry_index.h"

#include <algorithm>
#include <bit>
#include <memory>

#include "base/coding.h"

namespace flotilla::kv {
namespace {

constexpr std::size_t kExpiryHeadBytes = 1 + sizeof(std::uint64_t);

}  // namespace

std::uint64_t LookAt(std::uint64_t expires_at_ms, std::uint64_t put_at_ms) {
  constexpr std::uint64_t kLongMs = 60'000;
  const std::uint64_t life_ms = expires_at_ms - std::min(expires_at_ms, put_at_ms);
  if (life_ms < kLongMs) return expires_at_ms;
  const std::uint64_t step_ms = std::bit_floor(life_ms / 16);
  return expires_at_ms / step_ms * step_ms;
}

std::string ExpiryKey(std::uint64_t expires_at_ms, std::string_view encoded_key) {
  std::string key(1, kExpiryPrefix);
  AppendOrdered64(key, expires_at_ms);
  key.append(encoded_key);
  return key;
}

StatusOr<std::uint64_t> FirstExpiry(const Database& database, std::uint64_t from_ms) {
  const std::unique_ptr<rocksdb::Iterator> rows =
      database.Iterate(rocksdb::ReadOptions(), database.meta());
  rows->Seek(ExpiryKey(from_ms, ""));
  std::uint64_t first = 0;
  if (rows->Valid() && rows->key().size() >= kExpiryHeadBytes && rows->key()[0] == kExpiryPrefix) {
    first = LoadOrdered64(rows->key().data() + 1);
  }
  RETURN_IF_ERROR(FromRocks(rows->status(), "reading the index of expiring keys"));
  return first;
}

Status RemoveExpiriesOutside(const Database& database, const ShardRange& range,
                             rocksdb::WriteBatch& batch) {
  const std::unique_ptr<rocksdb::Iterator> rows =
      database.Iterate(rocksdb::ReadOptions(), database.meta());
  const rocksdb::Slice prefix(&kExpiryPrefix, 1);
  for (rows->Seek(prefix); rows->Valid() && rows->key().starts_with(prefix); rows->Next()) {
    const std::string_view key(rows->key().data(), rows->key().size());
    if (key.size() < kExpiryHeadBytes || range.Contains(key.substr(kExpiryHeadBytes))) continue;
    RETURN_IF_ERROR(FromRocks(batch.Delete(database.meta(), rows->key()), "removing a range"));
  }
  return FromRocks(rows->status(), "reading the index of expiring keys");
}

Status CopyExpiries(const Database& from, const Database& to, rocksdb::WriteBatch& batch) {
  static constexpr char kPastPrefix = kExpiryPrefix + 1;
  const rocksdb::Slice end(&kPastPrefix, 1);
  rocksdb::ReadOptions options;
  options.total_order_seek = true;
  options.iterate_upper_bound = &end;
  const std::unique_ptr<rocksdb::Iterator> rows = from.Iterate(options, from.meta());
  for (rows->Seek({&kExpiryPrefix, 1}); rows->Valid(); rows->Next()) {
    RETURN_IF_ERROR(FromRocks(batch.Put(to.meta(), rows->key(), rows->value()), "merging a group"));
  }
  return FromRocks(rows->status(), "merging a group");
}

}  // namespace flotilla::kv
