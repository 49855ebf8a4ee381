#include "base/thread_pool.h"

#include <pthread.h>
#include <sys/resource.h>

#include <algorithm>
#include <system_error>
#include <utility>

#include "base/turn.h"

namespace flotilla {

void NameThisThread(std::string_view name) {
  pthread_setname_np(pthread_self(), std::string(name.substr(0, 15)).c_str());
}

thread_local ThreadPool* ThreadPool::current = nullptr;

ThreadPool::ThreadPool(Options options) : options_(std::move(options)) {
  const std::lock_guard lock(mutex_);
  for (std::size_t i = 0; i < options_.threads_at_first; ++i) AddThread();
}

void ThreadPool::Stop() {
  std::vector<std::thread> threads;
  {
    const std::lock_guard lock(mutex_);
    stopped_ = true;
    threads.swap(threads_);
    if (retired_.joinable()) threads.push_back(std::move(retired_));
  }
  wake_.notify_all();
  for (std::thread& thread : threads) thread.join();
  std::deque<Item> items;  // destroyed once the lock is released
  const std::lock_guard lock(mutex_);
  items.swap(items_);
}

void ThreadPool::AddThread() {
  threads_.emplace_back([this, name = options_.name + std::to_string(threads_.size())] {
    NameThisThread(name);
    // On Linux this affects only the calling thread.
    if (options_.niceness != 0) setpriority(PRIO_PROCESS, 0, options_.niceness);
    Work();
  });
  threads_wanted_ = std::max(threads_wanted_, threads_.size());
}

std::size_t ThreadPool::threads() {
  const std::lock_guard lock(mutex_);
  return threads_.size();
}

bool ThreadPool::HasSurplus() {
  const std::size_t threads_min = std::max<std::size_t>(options_.threads_at_first, 1);
  if (stopped_ || threads_.size() <= threads_min) return false;
  if (const auto now = std::chrono::steady_clock::now();
      now - period_begun_ >= options_.shrink_period) {
    period_begun_ = now;
    threads_wanted_ = std::exchange(busy_max_, 0);
  }
  return threads_.size() > std::max(threads_wanted_, busy_max_);
}

void ThreadPool::Retire(std::unique_lock<std::mutex> lock) {
  const auto self = std::ranges::find(threads_, std::this_thread::get_id(), &std::thread::get_id);
  std::thread earlier = std::exchange(retired_, std::move(*self));
  threads_.erase(self);
  lock.unlock();
  if (earlier.joinable()) earlier.join();
}

void ThreadPool::Push(Item item, bool urgent) {
  bool wake = false;
  {
    const std::lock_guard lock(mutex_);
    if (stopped_) return;
    // A thread of this pool that is about to come back takes the only item itself.
    const bool mine = current == this && BriefTurn::Active() && items_.empty();
    items_.insert(urgent ? items_.begin() + urgent_++ : items_.end(), std::move(item));
    wake = idle_ > 0 && !mine;
    // Each idle thread already has an item waiting for it.
    const bool all_taken = items_.size() > idle_;
    if (!mine && all_taken && threads_.size() < options_.threads_max) {
      try {
        AddThread();
      } catch (const std::system_error&) {  // at the limit of tasks, the existing threads do it
        wake = true;
      }
    }
  }
  if (wake) wake_.notify_one();
}

void ThreadPool::Work() {
  current = this;
  std::unique_lock lock(mutex_);
  while (true) {
    if (items_.empty() && HasSurplus()) return Retire(std::move(lock));
    while (items_.empty() && !stopped_) {
      ++idle_;
      wake_.wait(lock);
      --idle_;
    }
    if (stopped_) return;
    Item item = std::move(items_.front());
    items_.pop_front();
    if (urgent_ > 0) --urgent_;
    busy_max_ = std::max(busy_max_, threads_.size() - idle_);
    lock.unlock();
    bool more = false;
    if (item.job) {
      more = item.job->RunTurn();
    } else {
      std::exchange(item.closure, nullptr)();
    }
    if (!more) item = {};
    lock.lock();
    // This thread takes an item in its place, so no other needs to be woken.
    if (more) items_.push_back(std::move(item));
  }
}

}  // namespace flotilla
