// JoinedThread: a thread that runs one blocking function, for work that belongs to a connection and
// not to the executor. The destructor waits for it.
#pragma once

#include <pthread.h>

#include <memory>
#include <utility>

#include "base/executor.h"

namespace flotilla {

class JoinedThread {
 public:
  // Null if the system has no thread left.
  static std::unique_ptr<JoinedThread> Start(Closure work) {
    std::unique_ptr<JoinedThread> thread(new JoinedThread(std::move(work)));
    const auto run = [](void* self) -> void* {
      static_cast<JoinedThread*>(self)->work_();
      return nullptr;
    };
    thread->started_ = pthread_create(&thread->id_, nullptr, run, thread.get()) == 0;
    return thread->started_ ? std::move(thread) : nullptr;
  }
  ~JoinedThread() {
    if (started_) pthread_join(id_, nullptr);
  }
  JoinedThread(const JoinedThread&) = delete;
  JoinedThread& operator=(const JoinedThread&) = delete;

 private:
  explicit JoinedThread(Closure work) : work_(std::move(work)) {}

  Closure work_;
  pthread_t id_{};
  bool started_ = false;
};

}  // namespace flotilla
