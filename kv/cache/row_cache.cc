#include "kv/cache/row_cache.h"

#include <functional>
#include <utility>

#include "base/planted.h"
#include "kv/types/limits.h"

namespace flotilla::kv {
namespace {

// No write is under way, and then never this one.
constexpr RowCache::Token kNoToken = UINT64_MAX;
// A key's second version has a longer header than its first, and should fit into the same entry.
constexpr std::size_t kSpareRowBytes = 16;

}  // namespace

RowCache::RowCache(std::shared_ptr<rocksdb::Cache> cache) : cache_(std::move(cache)) {
  if (cache_ == nullptr) return;
  slots_ = std::make_unique<std::array<Slot, kSlots>>();
  Forget();
}

RowCache::~RowCache() = default;

void RowCache::Forget() {
  // Under a new name; the rows of the old one grow old.
  if (cache_ != nullptr) id_ = cache_->NewId();
}

rocksdb::Slice RowCache::NameOf(std::string_view encoded_key) const {
  thread_local std::string name;
  // Longer than the 16 bytes by which blocks go, so that none is taken for another.
  name.assign("row");
  name.append(reinterpret_cast<const char*>(&id_), sizeof id_);
  name.append(encoded_key);
  return {name.data(), name.size()};
}

std::size_t RowCache::SlotOf(std::string_view encoded_key) {
  return std::hash<std::string_view>()(encoded_key) % kSlots;
}

void RowCache::Delete(void* row) { delete static_cast<Row*>(row); }

RowCache::Token RowCache::Begin(std::string_view encoded_key) const {
  if (cache_ == nullptr) return kNoToken;
  const Slot& slot = (*slots_)[SlotOf(encoded_key)];
  // In this order: a write that begins in between is seen as begun.
  const std::uint32_t ended = slot.ended.load();
  const std::uint32_t begun = slot.begun.load();
  return begun == ended ? begun : kNoToken;
}

void RowCache::Keep(std::string_view encoded_key, Token token, Timestamp timestamp,
                    std::string_view value) {
  if (token == kNoToken || value.size() > kCachedRowBytesMax) return;
  Slot& slot = (*slots_)[SlotOf(encoded_key)];
  auto row = std::make_unique<Row>(Row{.timestamp = timestamp, .value = std::string(value)});
  const std::lock_guard lock(slot.mutex);
  if (slot.begun.load() == token) Insert(slot, encoded_key, std::move(row));
}

void RowCache::Insert(Slot& slot, std::string_view encoded_key, std::unique_ptr<Row> row) {
  const std::size_t charge = sizeof(Row) + row->value.capacity() + 2 * encoded_key.size() + 64;
  slot.used = true;
  // Should the cache be full of what is in use, it deletes the row at once.
  InsertIntoCache<Delete>(*cache_, NameOf(encoded_key), row.release(), charge);
}

void RowCache::BeginWrite(std::string_view encoded_key, Timestamp timestamp,
                          std::string_view header, std::string_view value, bool add) {
  if (cache_ == nullptr) return;
  Write& write = writing_.emplace_back(SlotOf(encoded_key));
  Slot& slot = (*slots_)[write.slot];
  const std::size_t bytes = header.size() + value.size();
  const std::lock_guard lock(slot.mutex);
  slot.begun.fetch_add(1);
  if (Planted(Plant::kRowOutlivesWrite)) return;
  const rocksdb::Slice name = NameOf(encoded_key);
  if (rocksdb::Cache::Handle* const handle = slot.used ? cache_->Lookup(name) : nullptr) {
    Row& row = *static_cast<Row*>(cache_->Value(handle));
    // The row is already hidden if a newer version is being written, or after a failed write.
    const bool is_newest = std::exchange(row.timestamp, Timestamp()) != Timestamp();
    // The cache has counted the row's capacity.
    if (is_newest && bytes <= row.value.capacity()) {
      row.value.assign(header).append(value);
      write.handle = handle;
      write.timestamp = timestamp;
      return;
    }
    cache_->Release(handle);
    if (is_newest) cache_->Erase(name);
    add = add || is_newest;
  }
  if (!add || bytes > kCachedRowBytesMax) return;
  write.added = std::make_unique<Row>(Row{.timestamp = timestamp, .value = {}});
  write.added->value.reserve(bytes + kSpareRowBytes);
  write.added->value.append(header).append(value);
  write.encoded_key = encoded_key;
}

void RowCache::EndWrite(bool visible) {
  for (Write& write : writing_) {
    Slot& slot = (*slots_)[write.slot];
    if (write.handle != nullptr) {
      {
        const std::lock_guard lock(slot.mutex);
        if (visible) static_cast<Row*>(cache_->Value(write.handle))->timestamp = write.timestamp;
      }
      cache_->Release(write.handle);
    } else if (write.added != nullptr && visible) {
      const std::lock_guard lock(slot.mutex);
      Insert(slot, write.encoded_key, std::move(write.added));
    }
    slot.ended.fetch_add(1);
  }
  writing_.clear();
}

}  // namespace flotilla::kv
