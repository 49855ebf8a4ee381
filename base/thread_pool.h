// ThreadPool: runs jobs in the order of their arrival, on a bounded number of threads.
//
// Threads are added while all are busy. Those that were not needed for a while end after their next
// job, so an idle pool has no timer. Any thread.
#pragma once

#include <chrono>
#include <condition_variable>
#include <cstddef>
#include <deque>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "base/function.h"

namespace flotilla {

void NameThisThread(std::string_view name);

class ThreadPool {
 public:
  struct Options {
    // The threads' names are this and a number.
    std::string name;
    std::size_t threads_at_first = 0;
    std::size_t threads_max = 0;
    int niceness = 0;
    // The pool shrinks to the most threads that were busy at once in a period of this length.
    std::chrono::milliseconds shrink_period = std::chrono::seconds(10);
  };

  // Work that runs in turns.
  class Job {
   public:
    virtual ~Job() = default;
    // Returns true to be queued again.
    virtual bool RunTurn() = 0;
  };

  explicit ThreadPool(Options options);

  void Add(std::shared_ptr<Job> job) { Push({std::move(job), nullptr}); }
  void Add(Closure closure) { Push({nullptr, std::move(closure)}); }
  // It passes all waiting work that is not urgent.
  void AddUrgent(Closure closure) { Push({nullptr, std::move(closure)}, /*urgent=*/true); }

  // Joins the threads, and destroys what has not run. Call it before the destructor.
  void Stop();

  std::size_t threads();

 private:
  struct Item {
    std::shared_ptr<Job> job;
    Closure closure;
  };

  // With the lock held.
  void AddThread();
  void Push(Item item, bool urgent = false);
  void Work();
  // With the lock held, on a thread of the pool that has nothing to do.
  bool HasSurplus();
  void Retire(std::unique_lock<std::mutex> lock);

  // The pool that this thread belongs to.
  static thread_local ThreadPool* current;

  const Options options_;
  std::mutex mutex_;
  std::condition_variable wake_;
  std::deque<Item> items_;
  // How many of the first items are urgent.
  std::ptrdiff_t urgent_ = 0;
  std::size_t idle_ = 0;
  bool stopped_ = false;
  std::vector<std::thread> threads_;
  // The thread that has retired last. It joins the one before it.
  std::thread retired_;
  std::size_t threads_wanted_ = 0;
  // The most threads that were busy at once since `period_begun_`.
  std::size_t busy_max_ = 0;
  std::chrono::steady_clock::time_point period_begun_ = std::chrono::steady_clock::now();
};

}  // namespace flotilla
