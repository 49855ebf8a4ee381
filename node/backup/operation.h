// Operation: what the tasks of one backup or restore on this node share.
//
// Abort() and status() may be called on any thread. The rest belongs to the backup strand.
#pragma once

#include <algorithm>
#include <atomic>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/mutex.h"
#include "base/task.h"
#include "node/backup/backups.h"
#include "shard/request/answers.h"

namespace flotilla {

class BackupOperation {
 public:
  BackupOperation(BackupLocation location, std::shared_ptr<archive::ObjectStore> store,
                  std::function<void(const BackupProgress&)> on_progress = nullptr)
      : location_(std::move(location)),
        store_(std::move(store)),
        on_progress_(std::move(on_progress)) {}

  const BackupLocation& location() const { return location_; }
  archive::ObjectStore* store() const { return store_.get(); }

  // Makes all tasks end soon. The first reason stays.
  void Abort(const Status& reason) {
    std::vector<std::weak_ptr<RemoteCall>> calls;
    {
      const MutexLock lock(mutex_);
      status_.Update(reason);
      calls.swap(remote_calls_);
    }
    if (store_) store_->Cancel();
    for (const std::weak_ptr<RemoteCall>& weak : calls) {
      if (const auto call = weak.lock()) call->End(status());
    }
  }
  // OK until Abort().
  Status status() const {
    const MutexLock lock(mutex_);
    return status_;
  }

  // Wraps the callback of a call to another node, which may stay silent until a long timeout.
  // `done` runs once: with the response, or with status() if Abort() comes first.
  using OnResponse = UniqueFunction<void(StatusOr<Bytes>)>;
  OnResponse Abortable(OnResponse done) {
    auto call = std::make_shared<RemoteCall>(std::move(done));
    {
      const MutexLock lock(mutex_);
      std::erase_if(remote_calls_, [](const auto& weak) { return weak.expired(); });
      remote_calls_.push_back(call);
    }
    if (const Status aborted = status(); !aborted.ok()) call->End(aborted);
    return [call](StatusOr<Bytes> response) { call->End(std::move(response)); };
  }

  // Returns status(), and returns early if that is not OK.
  Task<Status> Sleep(Duration time) {
    constexpr Duration kStep = std::chrono::milliseconds(250);
    for (; time > Duration(0) && status().ok(); time -= kStep) {
      const bool go_on = co_await SleepFor(std::min(time, kStep));
      if (!go_on) Abort(StoppingError());
    }
    co_return status();
  }

  BackupProgress& progress() { return progress_; }
  void Report(std::string notice = {}) {
    progress_.notice = std::move(notice);
    if (on_progress_) on_progress_(progress_);
  }

 private:
  struct RemoteCall {
    explicit RemoteCall(OnResponse callback) : done(std::move(callback)) {}
    void End(StatusOr<Bytes> response) {
      if (!ended.exchange(true)) done(std::move(response));
    }

    OnResponse done;
    std::atomic<bool> ended{false};
  };

  const BackupLocation location_;
  const std::shared_ptr<archive::ObjectStore> store_;
  const std::function<void(const BackupProgress&)> on_progress_;
  BackupProgress progress_;
  mutable Mutex mutex_;
  Status status_ ABSL_GUARDED_BY(mutex_);
  std::vector<std::weak_ptr<RemoteCall>> remote_calls_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
