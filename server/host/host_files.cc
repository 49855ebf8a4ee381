#include "server/host/host_files.h"

#include <fmt/format.h>
#include <rocksdb/file_system.h>
#include <sys/stat.h>

#include <atomic>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <system_error>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "node/control/replica_capacity.h"

namespace flotilla {
namespace {

// Overrides GetFreeSpace(), and every call that needs a descriptor.
class HostFileSystem final : public rocksdb::FileSystemWrapper {
 public:
  using Debug = rocksdb::IODebugContext;
  using FileOptions = rocksdb::FileOptions;
  using IOOptions = rocksdb::IOOptions;
  using IOStatus = rocksdb::IOStatus;
  using Writable = std::unique_ptr<rocksdb::FSWritableFile>;

  explicit HostFileSystem(std::shared_ptr<spdlog::logger> logger)
      : FileSystemWrapper(rocksdb::FileSystem::Default()), logger_(std::move(logger)) {}

  const char* Name() const override { return "FlotillaHostFileSystem"; }

  IOStatus NewSequentialFile(const std::string& path, const FileOptions& options,
                             std::unique_ptr<rocksdb::FSSequentialFile>* file,
                             Debug* debug) override {
    return Translate(path, target()->NewSequentialFile(path, options, file, debug));
  }
  IOStatus NewRandomAccessFile(const std::string& path, const FileOptions& options,
                               std::unique_ptr<rocksdb::FSRandomAccessFile>* file,
                               Debug* debug) override {
    return Translate(path, target()->NewRandomAccessFile(path, options, file, debug));
  }
  IOStatus NewWritableFile(const std::string& path, const FileOptions& options, Writable* file,
                           Debug* debug) override {
    return Translate(path, target()->NewWritableFile(path, options, file, debug));
  }
  IOStatus ReopenWritableFile(const std::string& path, const FileOptions& options, Writable* file,
                              Debug* debug) override {
    return Translate(path, target()->ReopenWritableFile(path, options, file, debug));
  }
  IOStatus ReuseWritableFile(const std::string& path, const std::string& old_path,
                             const FileOptions& options, Writable* file, Debug* debug) override {
    return Translate(path, target()->ReuseWritableFile(path, old_path, options, file, debug));
  }
  IOStatus NewRandomRWFile(const std::string& path, const FileOptions& options,
                           std::unique_ptr<rocksdb::FSRandomRWFile>* file, Debug* debug) override {
    return Translate(path, target()->NewRandomRWFile(path, options, file, debug));
  }
  IOStatus NewDirectory(const std::string& path, const IOOptions& options,
                        std::unique_ptr<rocksdb::FSDirectory>* directory, Debug* debug) override {
    return Translate(path, target()->NewDirectory(path, options, directory, debug));
  }
  IOStatus GetChildren(const std::string& path, const IOOptions& options,
                       std::vector<std::string>* names, Debug* debug) override {
    return Translate(path, target()->GetChildren(path, options, names, debug));
  }
  IOStatus GetChildrenFileAttributes(const std::string& path, const IOOptions& options,
                                     std::vector<rocksdb::FileAttributes>* files,
                                     Debug* debug) override {
    return Translate(path, target()->GetChildrenFileAttributes(path, options, files, debug));
  }
  IOStatus IsDirectory(const std::string& path, const IOOptions& options, bool* is_directory,
                       Debug* debug) override {
    return Translate(path, target()->IsDirectory(path, options, is_directory, debug));
  }
  IOStatus LockFile(const std::string& path, const IOOptions& options, rocksdb::FileLock** lock,
                    Debug* debug) override {
    return Translate(path, target()->LockFile(path, options, lock, debug));
  }

  // For root, RocksDB includes the file system's reserved blocks. They may be reserved for another
  // user, and the operator does not see them in `df` or flotilla_disk_free_bytes.
  IOStatus GetFreeSpace(const std::string& path, const IOOptions& options, std::uint64_t* bytes,
                        Debug* debug) override {
    std::error_code error;
    const std::filesystem::space_info space = std::filesystem::space(path, error);
    if (error) return target()->GetFreeSpace(path, options, bytes, debug);  // for its error codes
    *bytes = space.available;
    return IOStatus::OK();
  }

 private:
  // RocksDB keeps errno only as text.
  IOStatus Translate(const std::string& path, IOStatus status) {
    if (!status.IsIOError()) return status;
    const std::string text = status.ToString();
    if (!text.ends_with(std::strerror(EMFILE)) && !text.ends_with(std::strerror(ENFILE))) {
      return status;
    }
    const std::string message =
        fmt::format("{} for {}; raise the limit of open files (`ulimit -Hn`, LimitNOFILE=)",
                    kOutOfDescriptors, path);
    const MonoTime now = RealClock().Now();
    if (now >= next_report_.load()) {
      next_report_ = now + std::chrono::seconds(10);
      logger_->error("{}", message);
    }
    IOStatus full = IOStatus::NoSpace(message);
    full.SetRetryable(true);  // as RocksDB marks ENOSPC
    return full;
  }

  const std::shared_ptr<spdlog::logger> logger_;
  std::atomic<MonoTime> next_report_;
};

}  // namespace

std::unique_ptr<rocksdb::Env> NewHostEnv(std::shared_ptr<spdlog::logger> logger) {
  return rocksdb::NewCompositeEnv(std::make_shared<HostFileSystem>(std::move(logger)));
}

StatusOr<raft::FileStamp> StampHostFile(const std::string& path) {
  struct stat found = {};
  if (stat(path.c_str(), &found) != 0) {
    const int error = errno;
    const bool inconclusive = error == EACCES || error == ENOMEM || error == EINTR;
    return Error(inconclusive ? Reason::kInternal : Reason::kDataDamaged, std::strerror(error));
  }
  return raft::FileStamp{
      .device = found.st_dev,
      .inode = found.st_ino,
      .bytes = static_cast<std::uint64_t>(found.st_size),
      .modified_ns = found.st_mtim.tv_sec * 1'000'000'000 + found.st_mtim.tv_nsec};
}

}  // namespace flotilla
