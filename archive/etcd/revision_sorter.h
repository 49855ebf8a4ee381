// RevisionSorter: an external merge sort of records by revision. Not thread-safe. Calls block.
//
// Sorted runs go to a temporary file that has no name, so a crash leaves nothing behind. Records of
// one revision keep their order. A failed write is DISK_FULL if space ran out, and else INTERNAL.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <queue>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/status.h"

namespace flotilla::archive {

class RevisionSorter {
 public:
  struct Record {
    std::uint64_t revision = 0;
    std::string data;
  };

  // It holds about `memory_bytes` and one record, or 4 KiB for each run if that is more.
  static StatusOr<std::unique_ptr<RevisionSorter>> Open(const std::string& directory,
                                                        std::size_t memory_bytes);
  ~RevisionSorter();
  RevisionSorter(const RevisionSorter&) = delete;
  RevisionSorter& operator=(const RevisionSorter&) = delete;

  Status Add(std::uint64_t revision, std::string_view data);
  // Ends the input, and starts a pass over the sorted records. It may be called again.
  Status Rewind();
  // Returns false at the end of the pass.
  StatusOr<bool> Next(Record& record);

 private:
  struct Run {
    std::uint64_t start = 0;
    std::uint64_t end = 0;
    // The position of the first byte that was not consumed, and the bytes from there on.
    std::uint64_t position = 0;
    std::string_view unread = {};
    std::string buffer = {};
    // The size of the run's record in `heads_`.
    std::uint32_t head_bytes = 0;
  };
  // A revision, and an offset in `pending_` or an index in `runs_`.
  using Entry = std::pair<std::uint64_t, std::size_t>;

  RevisionSorter(std::string directory, int descriptor, std::size_t memory_bytes)
      : directory_(std::move(directory)), descriptor_(descriptor), memory_bytes_(memory_bytes) {}

  Status WriteRun();
  Status Append(std::string_view bytes);
  Status ReadHead(std::size_t index);
  Status Consume(Run& run, std::size_t bytes, std::string& out);

  const std::string directory_;
  const int descriptor_;
  const std::size_t memory_bytes_;
  std::uint64_t file_bytes_ = 0;
  // The encoded records of the next run.
  std::string pending_;
  std::vector<Entry> order_;
  std::vector<Run> runs_;
  std::priority_queue<Entry, std::vector<Entry>, std::greater<>> heads_;
};

}  // namespace flotilla::archive
