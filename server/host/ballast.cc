#include "server/host/ballast.h"

#include <fcntl.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <cerrno>

namespace flotilla {

void Ballast::Check() {
  const std::uint64_t bytes = reserve_bytes_ / 4;
  struct statvfs disk{};
  if (bytes == 0 || !supported_ || statvfs(directory_.c_str(), &disk) != 0) return;
  const std::uint64_t free_bytes = disk.f_bavail * disk.f_frsize;
  // If it were freed early, the program that is filling the disk would take it.
  if (file_ >= 0 && free_bytes < bytes / 64) {
    Release();
    logger_->error("the disk of {} is full: freed {} MiB of ballast for deletions", directory_,
                   bytes >> 20);
  } else if (file_ < 0 && free_bytes / 2 >= reserve_bytes_) {
    file_ = open(directory_.c_str(), O_TMPFILE | O_WRONLY | O_CLOEXEC, S_IRUSR | S_IWUSR);
    if (file_ >= 0 && fallocate(file_, 0, 0, static_cast<off_t>(bytes)) == 0) return;
    supported_ = errno != EOPNOTSUPP;
    Release();
  }
}

void Ballast::Release() {
  if (file_ >= 0) close(std::exchange(file_, -1));
}

}  // namespace flotilla
