// RunMerger: reads several runs as one sorted stream, with each key's newest row up to a timestamp.
// Deletions and expired rows are included.
//
//   while (!merger.done()) {
//     const Status loaded = co_await merger.Load();
//     while (merger.Next(row)) Use(row);
//   }
//
// It holds one chunk of each run and prefetches the next. DivideIntoPasses() bounds that memory.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <vector>

#include "archive/files.h"
#include "kv/format/row_block.h"

namespace flotilla::archive {

inline constexpr std::uint64_t kMergeMemoryBytes = 64 << 20;

// Divides runs into consecutive groups that can each be merged within `memory_bytes`, in the same
// order. Empty runs are left out.
std::vector<std::vector<const Run*>> DivideIntoPasses(
    const std::vector<const Run*>& runs, std::uint64_t memory_bytes = kMergeMemoryBytes);

class RunMerger {
 public:
  // `runs` are newest first, and outlive the merger. Keys before `start` are skipped.
  RunMerger(ObjectStore* store, const std::vector<const Run*>& runs, Timestamp as_of,
            std::string start = {});

  bool done() const { return heap_.empty() && exhausted_.empty(); }
  // Gets the chunks that Next() lacks. The merger is unusable after an error.
  Task<Status> Load();
  // Returns false if it is done or needs Load(). The row is valid until the next call of either.
  bool Next(kv::BlockRow& row);
  // The uncompressed size of the chunks that were loaded or skipped.
  std::uint64_t bytes_passed() const { return bytes_passed_; }

 private:
  struct Cursor {
    const Run* run = nullptr;
    std::size_t age = 0;
    int next_chunk = 0;
    std::optional<Pending<StatusOr<Bytes>>> prefetch = {};
    std::string block = {};
    Reader reader{std::string_view()};
    kv::BlockRow row = {};
  };

  static bool IsAfter(const Cursor* a, const Cursor* b);
  void Prefetch(Cursor& cursor);
  // Moves the cursor to its next row, and puts it into `heap_` or `exhausted_`.
  void Advance(Cursor& cursor);

  ObjectStore* const store_;
  const Timestamp as_of_;
  const std::string start_;
  std::deque<Cursor> cursors_;
  std::vector<Cursor*> heap_;
  std::vector<Cursor*> exhausted_;
  std::string last_key_;
  std::uint64_t bytes_passed_ = 0;
};

// BACKUP_DAMAGED unless the block is well-formed, sorted, and has as many rows as `chunk` says.
Status CheckRows(const Chunk& chunk, std::string_view block);

}  // namespace flotilla::archive
