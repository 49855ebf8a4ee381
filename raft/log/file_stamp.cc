#include "raft/log/file_stamp.h"

#include <fmt/format.h>

namespace flotilla::raft {

Status StorageChanged(const std::string& path, std::string_view how) {
  return Error(
      Reason::kDataDamaged,
      fmt::format("the storage changed while the node was running: {} {}. Restore the original "
                  "files, or mount their disk again, and start the node. If they are lost, remove "
                  "the node from the cluster and let it join again with an empty data directory",
                  path, how),
      {{"file", path}});
}

Status CheckSameFile(const std::string& path, const FileStamp& before,
                     const StatusOr<FileStamp>& now) {
  if (now.ok()) {
    return now->SameFile(before) ? absl::OkStatus() : StorageChanged(path, "was replaced");
  }
  if (ReasonOf(now.status()) != Reason::kDataDamaged) return absl::OkStatus();
  return StorageChanged(path, fmt::format("is gone ({})", MessageOf(now.status())));
}

}  // namespace flotilla::raft
