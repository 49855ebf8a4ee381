// RunWriter: writes sorted rows to a location as a run of chunks.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <utility>

#include "archive/files.h"
#include "base/crc32c.h"
#include "kv/format/row_block.h"

namespace flotilla::archive {

// Names a chunk that has these contents.
using ChunkNamer = std::function<std::string(std::string_view)>;

class RunWriter {
 public:
  // `store` outlives the writer.
  RunWriter(ObjectStore* store, ChunkNamer next_name)
      : store_(store), next_name_(std::move(next_name)) {}

  // Call Flush() when it is full(), and after the last row.
  void Add(const kv::BlockRow& row) {
    if (block_.empty()) chunk_.set_start(std::string(row.key));
    kv::AppendBlockRow(block_, row);
    chunk_.set_rows(chunk_.rows() + 1);
  }
  bool full() const { return block_.size() >= kv::kRowBlockBytes; }

  Task<Status> Flush() {
    if (block_.empty()) co_return absl::OkStatus();
    std::string object = kv::CompressBlock(block_);
    Chunk& chunk = *run_.add_chunks();
    chunk.Swap(&chunk_);
    chunk.set_name(next_name_(object));
    chunk.set_raw_bytes(block_.size());
    chunk.set_bytes(object.size());
    chunk.set_crc32c(Crc32c(object));
    block_.clear();
    const Status written = co_await PutObject(store_, chunk.name(), std::move(object));
    co_return written;
  }

  Run TakeRun() { return std::move(run_); }

 private:
  ObjectStore* const store_;
  const ChunkNamer next_name_;
  std::string block_;
  Chunk chunk_;
  Run run_;
};

}  // namespace flotilla::archive
