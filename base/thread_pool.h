// ThreadPool: runs jobs in the order of their arrival, on a bounded number of threads.
//
// Threads are added while all are busy, and then stay. Any thread.
#pragma once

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

 private:
  struct Item {
    std::shared_ptr<Job> job;
    Closure closure;
  };

  // With the lock held.
  void AddThread();
  void Push(Item item, bool urgent = false);
  void Work();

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
};

}  // namespace flotilla
