// WriteStalls: whether RocksDB delays or stops a store's writes, and how often that has begun.
//
// It outlives the store's database, which a snapshot can replace. Thread-safe.
#pragma once

#include <atomic>
#include <cstdint>

namespace flotilla::kv {

class WriteStalls {
 public:
  void Set(bool stalled) {
    if (!stalled_.exchange(stalled) && stalled) ++count_;
  }

  bool stalled() const { return stalled_.load(); }
  std::uint64_t count() const { return count_.load(); }

 private:
  std::atomic<bool> stalled_{false};
  std::atomic<std::uint64_t> count_{0};
};

}  // namespace flotilla::kv
