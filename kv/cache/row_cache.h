// RowCache: the newest rows of keys that were read, or that are likely to be read after a write.
//
// Purpose: a point read of a key with many versions, or one that lies in several files, costs
// microseconds of seeking; a row that was read before is one lookup. It lives in RocksDB's block
// cache, by whose budget and order of use it goes.
//
// A write hides its keys' rows before it is visible in the database, and shows the new ones once it
// is; no reader puts one in that was read before the write was: whoever has seen the new row never
// meets the old one again. Every key belongs to one of a fixed number of slots, whose counts of
// writes begun and ended tell.
//
// Threads: Find, Begin and Keep by any reader; BeginWrite and EndWrite by the one writer.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "base/types.h"
#include "kv/engine/block_cache.h"

namespace flotilla::kv {

class RowCache {
 public:
  // Null: keeps nothing.
  explicit RowCache(std::shared_ptr<rocksdb::Cache> cache);
  ~RowCache();
  RowCache(const RowCache&) = delete;
  RowCache& operator=(const RowCache&) = delete;

  // Calls take(timestamp, stored value) if the key's newest row is here.
  template <class Take>
  bool Find(std::string_view encoded_key, Take take) const {
    if (cache_ == nullptr) return false;
    rocksdb::Cache::Handle* const handle = cache_->Lookup(NameOf(encoded_key));
    if (handle == nullptr) return false;
    const auto& row = *static_cast<const Row*>(cache_->Value(handle));
    bool found = false;
    {
      const std::lock_guard lock((*slots_)[SlotOf(encoded_key)].mutex);
      found = row.timestamp != Timestamp();
      if (found) take(row.timestamp, std::string_view(row.value));
    }
    cache_->Release(handle);
    return found;
  }

  // What a reader holds from before it looks into the database until it keeps what it found.
  using Token = std::uint64_t;
  Token Begin(std::string_view encoded_key) const;
  void Keep(std::string_view encoded_key, Token token, Timestamp timestamp, std::string_view value);

  // Call it before a new row becomes visible, and for a key's newest row first. The stored value
  // has two parts. The row replaces the key's cached one. With `add`, which only a key's newest row
  // may have, it is cached even if there was none.
  void BeginWrite(std::string_view encoded_key, Timestamp timestamp, std::string_view header,
                  std::string_view value, bool add = false);
  // All that has begun is visible now, or did not happen.
  void EndWrite(bool visible);
  // All rows become invalid: the database was replaced. Nobody reads or writes meanwhile.
  void Forget();

 private:
  // Guarded by the slot's mutex.
  struct Row {
    Timestamp timestamp;  // zero: hidden
    std::string value;
  };
  // A write that has begun, with the row that is hidden meanwhile, if the key was here.
  struct Write {
    std::size_t slot;
    rocksdb::Cache::Handle* handle = nullptr;
    Timestamp timestamp;
    // Set instead of `handle` if the row needs a new entry, which it gets once it is visible.
    std::unique_ptr<Row> added;
    std::string encoded_key;
  };
  struct Slot {
    std::mutex mutex;
    std::atomic<std::uint32_t> begun = 0;
    std::atomic<std::uint32_t> ended = 0;
    bool used = false;  // some key of it was kept once; guarded by mutex
  };
  static constexpr std::size_t kSlots = 1024;

  // The caller holds the slot's mutex.
  void Insert(Slot& slot, std::string_view encoded_key, std::unique_ptr<Row> row);
  rocksdb::Slice NameOf(std::string_view encoded_key) const;
  static std::size_t SlotOf(std::string_view encoded_key);
  static void Delete(void* row);

  const std::shared_ptr<rocksdb::Cache> cache_;
  std::uint64_t id_ = 0;
  std::unique_ptr<std::array<Slot, kSlots>> slots_;
  std::vector<Write> writing_;
};

}  // namespace flotilla::kv
