// SimFileStamps: implements raft::StampFile on a simulated disk, which has no inode numbers.
//
// It numbers files by keeping a hard link to each one that it has seen. Directories cannot be
// linked, so it notices only that one is missing. Single-threaded.
#pragma once

#include <cstdint>
#include <string>

#include "raft/log/file_stamp.h"
#include "tests/sim/world/sim_file_system.h"

namespace flotilla::sim {

class SimFileStamps {
 public:
  // Simulated modification times do not advance by themselves.
  void TouchAll() { ++modified_ns_; }

  StatusOr<raft::FileStamp> Stamp(SimFileSystem& files, const std::string& path) {
    bool is_directory = false;
    if (!files.IsDirectory(path, {}, &is_directory, nullptr).ok()) {
      return Error(Reason::kDataDamaged, "no such file");
    }
    raft::FileStamp stamp{.modified_ns = modified_ns_};
    if (is_directory) return stamp;
    files.GetFileSize(path, {}, &stamp.bytes, nullptr).PermitUncheckedError();
    for (bool same = false; !same;) {
      const std::string link = "/inode-" + std::to_string(++stamp.inode);
      if (!files.AreFilesSame(path, link, {}, &same, nullptr).ok()) {
        files.LinkFile(path, link, {}, nullptr).PermitUncheckedError();
        break;
      }
    }
    return stamp;
  }

 private:
  std::int64_t modified_ns_ = 0;
};

}  // namespace flotilla::sim
