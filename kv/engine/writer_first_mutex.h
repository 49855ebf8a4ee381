// WriterFirstMutex: a shared mutex whose writer cannot starve.
//
// With std::shared_mutex, overlapping readers keep a writer out for as long as they keep coming.
// Here a writer waits only for the readers that came before it, and later readers wait for the
// writer. A reader must therefore not lock it twice.
#pragma once

#include <absl/base/thread_annotations.h>

#include <atomic>
#include <mutex>
#include <shared_mutex>

namespace flotilla::kv {

class ABSL_LOCKABLE WriterFirstMutex {
 public:
  void Lock() ABSL_EXCLUSIVE_LOCK_FUNCTION() {
    turn_.lock();
    writer_.store(true);
    mutex_.lock();
  }
  void Unlock() ABSL_UNLOCK_FUNCTION() {
    mutex_.unlock();
    writer_.store(false);
    turn_.unlock();
  }
  void ReaderLock() ABSL_SHARED_LOCK_FUNCTION() {
    if (writer_.load(std::memory_order_relaxed)) const std::lock_guard wait(turn_);
    mutex_.lock_shared();
  }
  void ReaderUnlock() ABSL_UNLOCK_FUNCTION() { mutex_.unlock_shared(); }

 private:
  std::mutex turn_;
  std::atomic<bool> writer_{false};
  std::shared_mutex mutex_;
};

// Holds the mutex in shared mode until the end of the scope.
class ABSL_SCOPED_LOCKABLE ReaderMutexLock {
 public:
  explicit ReaderMutexLock(WriterFirstMutex& mutex) ABSL_SHARED_LOCK_FUNCTION(mutex)
      : mutex_(mutex) {
    mutex_.ReaderLock();
  }
  ~ReaderMutexLock() ABSL_UNLOCK_FUNCTION() { mutex_.ReaderUnlock(); }
  ReaderMutexLock(const ReaderMutexLock&) = delete;
  ReaderMutexLock& operator=(const ReaderMutexLock&) = delete;

 private:
  WriterFirstMutex& mutex_;
};

// Holds the mutex exclusively until the end of the scope.
class ABSL_SCOPED_LOCKABLE WriterMutexLock {
 public:
  explicit WriterMutexLock(WriterFirstMutex& mutex) ABSL_EXCLUSIVE_LOCK_FUNCTION(mutex)
      : mutex_(mutex) {
    mutex_.Lock();
  }
  ~WriterMutexLock() ABSL_UNLOCK_FUNCTION() { mutex_.Unlock(); }
  WriterMutexLock(const WriterMutexLock&) = delete;
  WriterMutexLock& operator=(const WriterMutexLock&) = delete;

 private:
  WriterFirstMutex& mutex_;
};

}  // namespace flotilla::kv
