// SegmentGuard: verifies that a restart would find the segment that the log is writing to.
//
// The check runs after each write and before that write is acknowledged, so no acknowledgement
// follows the deletion, renaming, replacement or truncation of the segment or of a directory above
// it. It costs one stat() per batch, and one more after a pause. Writer strand only.
#pragma once

#include <rocksdb/file_system.h>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/clock.h"
#include "base/status.h"
#include "raft/log/file_stamp.h"

namespace flotilla::raft::log {

class SegmentGuard {
 public:
  // Without `stamp_file` every check passes. `clock` outlives the guard.
  SegmentGuard(StampFile stamp_file, std::string directory, const Clock& clock);

  // The log continues in the segment at `path`. All errors here and below are DATA_DAMAGED.
  Status BeginSegment(const std::string& path);
  // Detects that the segment was overwritten in place while the log was idle.
  Status BeforeWrite(const rocksdb::FSRandomRWFile& segment) const;
  // `bytes` have been written at `offset`.
  Status AfterWrite(std::uint64_t offset, std::string_view bytes);

 private:
  const StampFile stamp_file_;
  const std::string directory_;
  const Clock& clock_;
  std::optional<FileStamp> directory_stamp_;

  std::string path_;
  std::optional<FileStamp> stamp_;  // of `path_`, after the last write
  MonoTime written_at_;
  std::uint64_t written_offset_ = 0;
  std::string written_prefix_;  // the first sector of the last write to this segment
};

}  // namespace flotilla::raft::log
