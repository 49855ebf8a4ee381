// FileStamp: identifies the file or directory that a path names at one moment.
//
// An open file stays writable after it was deleted, renamed, replaced or hidden by a mount.
// Comparing stamps shows that a path no longer leads to the file that was opened through it.
#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "base/status.h"

namespace flotilla::raft {

struct FileStamp {
  std::uint64_t device = 0;
  std::uint64_t inode = 0;
  std::uint64_t bytes = 0;
  std::int64_t modified_ns = 0;

  bool SameFile(const FileStamp& other) const {
    return device == other.device && inode == other.inode;
  }
};

// Follows symbolic links. DATA_DAMAGED means that the path leads nowhere. Any other error means
// that the answer is not known at present. Any thread may call it.
using StampFile = std::function<StatusOr<FileStamp>(const std::string& path)>;

// Returns DATA_DAMAGED, with the way out, if `now` shows that `path` is gone or is another file
// than `before`. Returns OK if it is the same file, or if that is not known.
Status CheckSameFile(const std::string& path, const FileStamp& before,
                     const StatusOr<FileStamp>& now);

// The DATA_DAMAGED error for a path that changed in the way that `how` describes.
Status StorageChanged(const std::string& path, std::string_view how);

}  // namespace flotilla::raft
