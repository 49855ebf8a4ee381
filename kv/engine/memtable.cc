#include "kv/engine/memtable.h"

#include <array>
#include <atomic>
#include <memory>
#include <mutex>
#include <new>
#include <optional>
#include <utility>
#include <vector>

#include "kv/engine/memtable_tree.h"

namespace rocksdb {

// The one member that is needed of a class which RocksDB's library has and its headers only name.
class Arena {
 public:
  char* AllocateAligned(std::size_t bytes, std::size_t huge_page_size = 0,
                        Logger* logger = nullptr);
};

}  // namespace rocksdb

namespace flotilla::kv {
namespace {

// What the tree needs for the entries that wait, as a rule.
constexpr std::size_t kRoomForWaiting = 12 << 10;

class Memtable final : public rocksdb::MemTableRep {
 public:
  explicit Memtable(rocksdb::Allocator* allocator)
      : rocksdb::MemTableRep(allocator), tree_([this] { return TakeChunk(); }) {}

  void Insert(rocksdb::KeyHandle handle) override {
    const std::lock_guard lock(mutex_);
    if (chunk_ == nullptr && tree_.room() < kRoomForWaiting) {
      MemTableRep::Allocate(MemtableTree::kChunkBytes, &chunk_);
    }
    const std::size_t waiting = waiting_.load(std::memory_order_relaxed);
    entries_[waiting] = static_cast<const char*>(handle);
    waiting_.store(waiting + 1, std::memory_order_release);
    if (waiting + 1 == entries_.size()) InsertWaiting();
  }
  bool Contains(const char* key) const override {
    Settle();
    return tree_.Contains(EntryKey::Of(key));
  }
  // All of it comes from the allocator.
  std::size_t ApproximateMemoryUsage() override { return 0; }

  Iterator* GetIterator(rocksdb::Arena* arena) override {
    if (arena == nullptr) return new Rows(this);
    return new (arena->AllocateAligned(sizeof(Rows))) Rows(this);
  }
  // Without an arena it is MemTableRep::Get() that asks, which is done with the iterator when it
  // returns, and never deletes it (RocksDB 7.8 to 11.8).
  Iterator* GetDynamicPrefixIterator(rocksdb::Arena* arena) override {
    if (arena != nullptr) return GetIterator(arena);
    thread_local std::optional<Rows> rows;
    return &rows.emplace(this);
  }

 private:
  class Rows final : public Iterator {
   public:
    explicit Rows(const Memtable* table) : table_(table), cursor_(&table->tree_) {}

    bool Valid() const override { return cursor_.valid(); }
    const char* key() const override { return cursor_.entry(); }
    void Next() override { cursor_.Next(); }
    void Prev() override { cursor_.Prev(); }
    void Seek(const rocksdb::Slice& internal, const char* entry) override {
      table_->Settle();
      cursor_.Seek(KeyOf(internal, entry));
    }
    void SeekForPrev(const rocksdb::Slice& internal, const char* entry) override {
      table_->Settle();
      cursor_.SeekForPrev(KeyOf(internal, entry));
    }
    void SeekToFirst() override {
      table_->Settle();
      cursor_.SeekToFirst();
    }
    void SeekToLast() override {
      table_->Settle();
      cursor_.SeekToLast();
    }

   private:
    static EntryKey KeyOf(const rocksdb::Slice& internal, const char* entry) {
      return entry != nullptr ? EntryKey::Of(entry)
                              : EntryKey::OfInternal({internal.data(), internal.size()});
    }

    const Memtable* const table_;
    MemtableCursor cursor_;
  };

  // For whoever looks for entries: those that were inserted before are in the tree afterwards.
  void Settle() const {
    if (waiting_.load(std::memory_order_acquire) == 0) return;
    const std::lock_guard lock(mutex_);
    InsertWaiting();
  }
  void InsertWaiting() const {
    tree_.Insert({entries_.data(), waiting_.load(std::memory_order_relaxed)});
    waiting_.store(0, std::memory_order_release);
  }

  // From the allocator only while RocksDB inserts: it counts on a table that it has closed not to
  // grow. Entries that wait hardly ever need more than was left for them.
  char* TakeChunk() const {
    if (chunk_ != nullptr) return std::exchange(chunk_, nullptr);
    return further_.emplace_back(new char[MemtableTree::kChunkBytes]).get();
  }

  // Entries wait here for others, or for a reader, to go into the tree together.
  mutable std::mutex mutex_;  // for whoever writes to the tree
  std::array<const char*, MemtableTree::kTogetherMax> entries_;
  mutable std::atomic<std::size_t> waiting_ = 0;
  mutable char* chunk_ = nullptr;
  mutable std::vector<std::unique_ptr<char[]>> further_;
  mutable MemtableTree tree_;
};

}  // namespace

rocksdb::MemTableRep* MemtableFactory::CreateMemTableRep(const rocksdb::MemTableRep::KeyComparator&,
                                                         rocksdb::Allocator* allocator,
                                                         const rocksdb::SliceTransform*,
                                                         rocksdb::Logger*) {
  return new Memtable(allocator);
}

}  // namespace flotilla::kv
