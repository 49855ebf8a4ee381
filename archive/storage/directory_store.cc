// The ObjectStore on a directory. Its operations run in order on a thread of their own, because
// the directory may be on a network file system that hangs.
#include <fmt/format.h>

#include <atomic>
#include <filesystem>
#include <system_error>
#include <utility>
#include <vector>

#include "archive/storage/directory.h"
#include "archive/storage/names.h"
#include "archive/storage/per_executor.h"
#include "archive/storage/stores.h"
#include "base/mutex.h"

namespace flotilla::storage {
namespace {

class FileThread {
 public:
  explicit FileThread(Executor* executor) : strand_(executor->NewThreadStrand("backup files")) {}

  Strand& strand() { return *strand_; }

 private:
  const std::unique_ptr<Strand> strand_;
};

// Cancel() fails an operation without waiting for the file system, so two threads may try to
// complete it. The first one wins.
class FileOperation {
 public:
  virtual ~FileOperation() = default;
  virtual void Fail(const Status& status) = 0;
};

template <class Result>
class FileOperationOf final : public FileOperation {
 public:
  explicit FileOperationOf(UniqueFunction<void(Result)> done) : done_(std::move(done)) {}

  void Complete(Result result) {
    if (!completed_.exchange(true)) std::exchange(done_, nullptr)(std::move(result));
  }
  void Fail(const Status& status) override { Complete(status); }

 private:
  std::atomic<bool> completed_ = false;
  UniqueFunction<void(Result)> done_;
};

class DirectoryStore final : public archive::ObjectStore,
                             public std::enable_shared_from_this<DirectoryStore> {
 public:
  DirectoryStore(std::filesystem::path root, Executor* executor)
      : directory_(std::move(root)), thread_(PerExecutor<FileThread>(executor)) {}

  void Put(std::string name, Bytes data, UniqueFunction<void(Status)> done) override {
    if (Status status = CheckObjectName(name); !status.ok()) return done(std::move(status));
    Run(std::move(done), [this, name = std::move(name), data = std::move(data)] {
      return directory_.Put(name, data.view(), cancelled_);
    });
  }

  void Get(std::string name, UniqueFunction<void(StatusOr<Bytes>)> done) override {
    if (Status status = CheckObjectName(name); !status.ok()) return done(std::move(status));
    Run(std::move(done), [this, name = std::move(name)] { return directory_.Get(name); });
  }

  void List(std::string folder, std::size_t limit,
            UniqueFunction<void(StatusOr<std::vector<archive::ObjectInfo>>)> done) override {
    if (Status status = CheckFolderName(folder); !status.ok()) return done(std::move(status));
    Run(std::move(done),
        [this, folder = std::move(folder), limit] { return directory_.List(folder, limit); });
  }

  void Delete(std::string name, UniqueFunction<void(Status)> done) override {
    if (Status status = CheckObjectName(name); !status.ok()) return done(std::move(status));
    Run(std::move(done), [this, name = std::move(name)] { return directory_.Delete(name); });
  }

  void Cancel() override {
    cancelled_ = true;
    const Status status = Cancelled();
    std::vector<std::weak_ptr<FileOperation>> operations;
    {
      const MutexLock lock(mutex_);
      operations.swap(operations_);
    }
    for (const std::weak_ptr<FileOperation>& weak : operations) {
      if (const std::shared_ptr<FileOperation> operation = weak.lock()) operation->Fail(status);
    }
  }

 private:
  Status Cancelled() const { return StoreCancelled(directory_.root().native()); }

  template <class Result, class Work>
  void Run(UniqueFunction<void(Result)> done, Work work) {
    auto operation = std::make_shared<FileOperationOf<Result>>(std::move(done));
    {
      const MutexLock lock(mutex_);
      std::erase_if(operations_, [](const auto& weak) { return weak.expired(); });
      operations_.push_back(operation);
    }
    if (cancelled_) return operation->Fail(Cancelled());
    thread_->strand().Post([self = shared_from_this(), operation, work = std::move(work)] {
      operation->Complete(self->cancelled_ ? Result(self->Cancelled()) : work());
    });
  }

  const Directory directory_;
  const std::shared_ptr<FileThread> thread_;
  std::atomic<bool> cancelled_ = false;
  Mutex mutex_;
  std::vector<std::weak_ptr<FileOperation>> operations_ ABSL_GUARDED_BY(mutex_);
};

// Also true of a URL with one slash missing, which would otherwise become a directory.
bool LooksLikeUrl(std::string_view path) {
  const std::size_t colon = path.find(":/");
  return colon != std::string_view::npos && IsAlphanumericOr(path.substr(0, colon), "+- ");
}

}  // namespace

StatusOr<std::shared_ptr<archive::ObjectStore>> OpenDirectoryStore(const std::string& path,
                                                                   Executor* executor) {
  // The message does not quote the URL, which might contain a secret.
  if (path.empty() || path.contains('\0') || LooksLikeUrl(path)) {
    return Error(Reason::kBadRequest,
                 "a backup location must be the path of a directory or s3://BUCKET/PREFIX; other "
                 "URL schemes are not supported");
  }
  std::error_code error;
  std::filesystem::path root = std::filesystem::absolute(path, error);
  if (error) {
    return Error(Reason::kDestinationUnavailable,
                 fmt::format("cannot resolve {}: {}; use an absolute path", path, error.message()));
  }
  if (!root.has_filename()) root = root.parent_path();
  const std::filesystem::file_status status = std::filesystem::status(root, error);
  if (error == std::errc::not_a_directory ||
      (std::filesystem::exists(status) && !std::filesystem::is_directory(status))) {
    return Error(Reason::kBadRequest,
                 fmt::format("{} is a file or lies below one; name a directory", root.native()));
  }
  return std::make_shared<DirectoryStore>(std::move(root), executor);
}

}  // namespace flotilla::storage
