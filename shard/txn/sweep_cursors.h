// SweepCursors: where this node's next sweep of a bucket of attachment rows begins.
//
// They are only hints: without one, a sweep begins at the start of its bucket. Any thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <utility>

#include "base/mutex.h"

namespace flotilla {

class SweepCursors {
 public:
  // A bucket is named by its start.
  std::string Get(const std::string& bucket) {
    const MutexLock lock(mutex_);
    const auto found = cursors_.find(bucket);
    return found == cursors_.end() ? bucket : found->second.row;
  }

  void Set(std::string bucket, std::string row) {
    const MutexLock lock(mutex_);
    if (row == bucket) {
      cursors_.erase(bucket);
      return;
    }
    // Nothing tells when a lease has ended, so the older half goes.
    if (cursors_.size() >= kCursorsMax) {
      std::erase_if(cursors_, [count = count_](const auto& one) {
        return one.second.number + kCursorsMax / 2 < count;
      });
    }
    cursors_[std::move(bucket)] = {std::move(row), ++count_};
  }

 private:
  static constexpr std::size_t kCursorsMax = 16'384;

  struct Cursor {
    std::string row;
    std::uint64_t number = 0;
  };

  Mutex mutex_;
  std::map<std::string, Cursor> cursors_ ABSL_GUARDED_BY(mutex_);
  std::uint64_t count_ ABSL_GUARDED_BY(mutex_) = 0;
};

}  // namespace flotilla
