#include "archive/run_merger.h"

#include <algorithm>
#include <tuple>
#include <utility>

namespace flotilla::archive {
namespace {

constexpr std::size_t kRunsPerPassMax = 256;

}  // namespace

std::vector<std::vector<const Run*>> DivideIntoPasses(const std::vector<const Run*>& runs,
                                                      std::uint64_t memory_bytes) {
  std::vector<std::vector<const Run*>> passes;
  std::uint64_t used = 0;
  for (const Run* run : runs) {
    if (run->chunks().empty()) continue;
    std::uint64_t needed = 0;
    for (const Chunk& chunk : run->chunks()) {
      needed = std::max(needed, chunk.raw_bytes() + chunk.bytes());
    }
    if (passes.empty() || used + needed > memory_bytes || passes.back().size() == kRunsPerPassMax) {
      passes.emplace_back();
      used = 0;
    }
    passes.back().push_back(run);
    used += needed;
  }
  return passes;
}

Status CheckRows(const Chunk& chunk, std::string_view block) {
  std::uint64_t rows = 0;
  kv::BlockRow previous;
  for (Reader reader(block); !reader.empty(); ++rows) {
    kv::BlockRow row;
    if (!kv::ReadBlockRow(reader, row) ||
        std::tie(row.key, previous.timestamp) <= std::tie(previous.key, row.timestamp)) {
      return DamagedFile(chunk.name(), "has a malformed row");
    }
    previous = row;
  }
  return rows == chunk.rows() ? absl::OkStatus() : DamagedFile(chunk.name(), "lacks rows");
}

RunMerger::RunMerger(ObjectStore* store, const std::vector<const Run*>& runs, Timestamp as_of,
                     std::string start)
    : store_(store), as_of_(as_of), start_(std::move(start)) {
  for (const Run* run : runs) {
    Cursor& cursor = cursors_.emplace_back(Cursor{.run = run, .age = cursors_.size()});
    while (cursor.next_chunk + 1 < run->chunks_size() &&
           run->chunks(cursor.next_chunk + 1).start() < start_) {
      bytes_passed_ += run->chunks(cursor.next_chunk++).raw_bytes();
    }
    Prefetch(cursor);
    Advance(cursor);
  }
}

bool RunMerger::IsAfter(const Cursor* a, const Cursor* b) {
  return std::tie(a->row.key, b->row.timestamp, a->age) >
         std::tie(b->row.key, a->row.timestamp, b->age);
}

void RunMerger::Prefetch(Cursor& cursor) {
  cursor.prefetch.reset();
  if (cursor.next_chunk < cursor.run->chunks_size()) {
    cursor.prefetch = StartGet(*store_, cursor.run->chunks(cursor.next_chunk).name());
  }
}

void RunMerger::Advance(Cursor& cursor) {
  if (kv::ReadBlockRow(cursor.reader, cursor.row)) {
    heap_.push_back(&cursor);
    std::ranges::push_heap(heap_, IsAfter);
  } else if (cursor.prefetch) {
    exhausted_.push_back(&cursor);
  }
}

Task<Status> RunMerger::Load() {
  while (!exhausted_.empty()) {
    Cursor& cursor = *exhausted_.back();
    const StatusOr<Bytes> object = co_await cursor.prefetch->Get();
    exhausted_.pop_back();
    const Chunk& chunk = cursor.run->chunks(cursor.next_chunk++);
    Prefetch(cursor);
    StatusOr<std::string> block = DecodeChunk(chunk, object);
    const Status checked = block.ok() ? CheckRows(chunk, *block) : block.status();
    if (!checked.ok()) co_return checked;
    cursor.block = *std::move(block);
    cursor.reader = Reader(cursor.block);
    bytes_passed_ += chunk.raw_bytes();
    Advance(cursor);
  }
  co_return absl::OkStatus();
}

bool RunMerger::Next(kv::BlockRow& row) {
  while (!heap_.empty() && exhausted_.empty()) {
    std::ranges::pop_heap(heap_, IsAfter);
    Cursor& cursor = *heap_.back();
    heap_.pop_back();
    row = cursor.row;
    Advance(cursor);
    if (row.timestamp > as_of_ || row.key == last_key_ || row.key < start_) continue;
    last_key_ = row.key;
    return true;
  }
  return false;
}

}  // namespace flotilla::archive
