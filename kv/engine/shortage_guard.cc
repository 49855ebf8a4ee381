#include "kv/engine/shortage_guard.h"

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

#include "kv/engine/engine_errors.h"

namespace flotilla::kv {
namespace {

using rocksdb::IODebugContext;
using rocksdb::IOOptions;
using rocksdb::IOStatus;

// A manifest, or the temporary file that becomes CURRENT.
bool IsMetadata(std::string_view path) {
  const std::string_view name = path.substr(path.rfind('/') + 1);
  return name.starts_with("MANIFEST-") || name.ends_with(".dbtmp");
}

class RetriedFile final : public rocksdb::FSWritableFileOwnerWrapper {
 public:
  RetriedFile(std::unique_ptr<rocksdb::FSWritableFile>&& file,
              std::shared_ptr<EngineMonitor> monitor)
      : FSWritableFileOwnerWrapper(std::move(file)), monitor_(std::move(monitor)) {}

  // Writes at an explicit offset, because a failed attempt may have written a part.
  IOStatus Append(const rocksdb::Slice& data, const IOOptions& options,
                  IODebugContext* debug) override {
    IOStatus written = monitor_->RetryWhileShort(
        [&] { return target()->PositionedAppend(data, bytes_, options, debug); });
    if (written.ok()) bytes_ += data.size();
    return written;
  }
  IOStatus Append(const rocksdb::Slice& data, const IOOptions& options,
                  const rocksdb::DataVerificationInfo& /*info*/, IODebugContext* debug) override {
    return Append(data, options, debug);
  }

 private:
  const std::shared_ptr<EngineMonitor> monitor_;
  std::uint64_t bytes_ = 0;
};

class StrictDirectory final : public rocksdb::FSDirectoryWrapper {
 public:
  StrictDirectory(std::unique_ptr<rocksdb::FSDirectory>&& directory, std::string path,
                  std::shared_ptr<EngineMonitor> monitor)
      : FSDirectoryWrapper(std::move(directory)),
        path_(std::move(path)),
        monitor_(std::move(monitor)) {}

  IOStatus FsyncWithDirOptions(const IOOptions& options, IODebugContext* debug,
                               const rocksdb::DirFsyncOptions& what) override {
    IOStatus synced = FSDirectoryWrapper::FsyncWithDirOptions(options, debug, what);
    if (!monitor_->running() || !IsShortage(synced)) return synced;
    return IOStatus::IOError(path_, "syncing the directory failed for lack of space or memory");
  }

 private:
  const std::string path_;
  const std::shared_ptr<EngineMonitor> monitor_;
};

class ShortageGuard final : public rocksdb::FileSystemWrapper {
 public:
  ShortageGuard(const std::shared_ptr<rocksdb::FileSystem>& files,
                std::shared_ptr<EngineMonitor> monitor)
      : FileSystemWrapper(files), monitor_(std::move(monitor)) {}

  const char* Name() const override { return "FlotillaShortageGuard"; }

  IOStatus NewWritableFile(const std::string& path, const rocksdb::FileOptions& options,
                           std::unique_ptr<rocksdb::FSWritableFile>* file,
                           IODebugContext* debug) override {
    const auto open = [&] { return target()->NewWritableFile(path, options, file, debug); };
    if (!IsMetadata(path)) return open();
    IOStatus opened = monitor_->RetryWhileShort(open);
    if (opened.ok()) *file = std::make_unique<RetriedFile>(std::move(*file), monitor_);
    return opened;
  }
  IOStatus RenameFile(const std::string& from, const std::string& to, const IOOptions& options,
                      IODebugContext* debug) override {
    const auto rename = [&] { return target()->RenameFile(from, to, options, debug); };
    return IsMetadata(from) ? monitor_->RetryWhileShort(rename) : rename();
  }
  IOStatus NewDirectory(const std::string& path, const IOOptions& options,
                        std::unique_ptr<rocksdb::FSDirectory>* directory,
                        IODebugContext* debug) override {
    IOStatus opened = target()->NewDirectory(path, options, directory, debug);
    if (opened.ok()) {
      *directory = std::make_unique<StrictDirectory>(std::move(*directory), path, monitor_);
    }
    return opened;
  }

 private:
  const std::shared_ptr<EngineMonitor> monitor_;
};

}  // namespace

std::shared_ptr<rocksdb::FileSystem> GuardShortages(
    const std::shared_ptr<rocksdb::FileSystem>& files, std::shared_ptr<EngineMonitor> monitor) {
  return std::make_shared<ShortageGuard>(files, std::move(monitor));
}

}  // namespace flotilla::kv
