#include "base/real_executor.h"

#include <algorithm>
#include <condition_variable>
#include <ctime>
#include <map>
#include <mutex>
#include <queue>
#include <string>
#include <thread>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/check.h"
#include "base/cpu_meter.h"
#include "base/long_work_pace.h"
#include "base/thread_pool.h"
#include "base/turn.h"

namespace flotilla {
namespace {

using SteadyTime = std::chrono::steady_clock::time_point;

// Closures of one strand that run before it lets others have the thread.
constexpr std::size_t kTurnMax = 64;

// Of threads for long work. Linux gives one with it a thirtieth of what it gives a busy thread
// without.
constexpr int kNiceness = 15;
// This gives a third.
constexpr int kScanNiceness = 5;

}  // namespace

// The closures and timers of one strand; outlives the strand while they run.
class RealExecutor::Queue : public ThreadPool::Job, public std::enable_shared_from_this<Queue> {
 public:
  void Post(Closure closure) {
    {
      std::lock_guard lock(mutex_);
      if (closed_) return;
      closures_.push_back(std::move(closure));
      if (scheduled_) return;
      scheduled_ = true;
    }
    Schedule();
  }

  // Runs `closure` here and now if nothing of this strand runs or waits.
  void Dispatch(Closure closure) {
    {
      std::lock_guard lock(mutex_);
      if (closed_) return;
      if (scheduled_) {
        closures_.push_back(std::move(closure));
        return;
      }
      scheduled_ = true;
      dispatched_ = true;
    }
    outer_ = std::exchange(current_, this);
    {
      const CpuMeter::Turn metered(cpu_);
      std::exchange(closure, nullptr)();
    }
    current_ = outer_;
    {
      std::lock_guard lock(mutex_);
      dispatched_ = false;
      scheduled_ = !closures_.empty() && !closed_;
      if (!scheduled_) {
        settled_wake_.notify_all();
        return;
      }
    }
    Schedule();
  }

  bool RunTurn() override {
    std::vector<Closure> turn;
    {
      std::lock_guard lock(mutex_);
      if (closures_.size() <= kTurnMax) {
        turn.swap(closures_);
      } else {
        const auto end = closures_.begin() + kTurnMax;
        turn.assign(std::make_move_iterator(closures_.begin()), std::make_move_iterator(end));
        closures_.erase(closures_.begin(), end);
      }
    }
    outer_ = std::exchange(current_, this);
    for (const CpuMeter::Turn metered(cpu_); Closure& closure : turn) {
      std::exchange(closure, nullptr)();
    }
    current_ = outer_;
    std::lock_guard lock(mutex_);
    scheduled_ = !closures_.empty() && !closed_;
    if (!scheduled_) settled_wake_.notify_all();
    return scheduled_;
  }

  // Waits until everything that was posted has run, or never will.
  void Settle() {
    std::unique_lock lock(mutex_);
    settled_wake_.wait(lock, [this] { return !scheduled_ || closed_; });
  }

  TimerId AddTimer(Closure closure) {
    std::lock_guard lock(mutex_);
    const TimerId id = next_timer_++;
    if (!closed_) timers_.emplace(id, std::move(closure));
    return id;
  }

  bool Cancel(TimerId id) {
    Closure cancelled;  // destroyed once the lock is released
    std::lock_guard lock(mutex_);
    const auto found = timers_.find(id);
    if (found == timers_.end()) return false;
    cancelled = std::move(found->second);
    timers_.erase(found);
    return true;
  }

  // The strand is being destroyed: no timer of it runs any more.
  virtual void Abandon() {
    std::unordered_map<TimerId, Closure> timers;  // destroyed once the lock is released
    std::lock_guard lock(mutex_);
    timers.swap(timers_);
  }

  // From the timer thread.
  void Fire(TimerId id) {
    {
      std::lock_guard lock(mutex_);
      if (!timers_.contains(id)) return;  // taken back: nobody need be woken
    }
    Post([this, id] {
      Closure closure;
      {
        std::lock_guard lock(mutex_);
        const auto found = timers_.find(id);
        if (found == timers_.end()) return;
        closure = std::move(found->second);
        timers_.erase(found);
      }
      closure();
    });
  }

  // Takes no more and destroys what waits; once the threads have ended.
  void Close() {
    std::vector<Closure> closures;
    std::unordered_map<TimerId, Closure> timers;
    {
      std::unique_lock lock(mutex_);
      closed_ = true;
      closures.swap(closures_);
      timers.swap(timers_);
      settled_wake_.notify_all();
      settled_wake_.wait(lock, [this] { return !dispatched_; });
    }
  }

  bool IsCurrent() const {
    const Queue* queue = current_;
    while (queue != nullptr && queue != this) queue = queue->outer_;
    return queue != nullptr;
  }
  Duration cpu_time() const { return cpu_.total(); }
  bool closed() const {
    std::lock_guard lock(mutex_);
    return closed_;
  }

 protected:
  // Somebody must call RunTurn() until it returns false.
  virtual void Schedule() = 0;

 private:
  static thread_local Queue* current_;

  // Whose closure has dispatched the one that runs here. Of the thread that runs it.
  Queue* outer_ = nullptr;
  CpuMeter cpu_;

  mutable std::mutex mutex_;
  std::vector<Closure> closures_;
  std::unordered_map<TimerId, Closure> timers_;
  TimerId next_timer_ = 1;
  bool scheduled_ = false;   // a turn of it is under way or on its way
  bool dispatched_ = false;  // one of them inside Dispatch()
  bool closed_ = false;
  std::condition_variable settled_wake_;
};

thread_local RealExecutor::Queue* RealExecutor::Queue::current_ = nullptr;

class RealExecutor::Timers {
 public:
  Timers()
      : thread_([this] {
          NameThisThread("timers");
          Work();
        }) {}

  void Add(Duration delay, std::weak_ptr<Queue> queue, TimerId id) {
    const SteadyTime at = std::chrono::steady_clock::now() + std::max(delay, Duration(0));
    bool earliest = false;
    {
      std::lock_guard lock(mutex_);
      if (stopped_) return;
      earliest = heap_.empty() || at < heap_.top().at;
      heap_.push({.at = at, .sequence = next_sequence_++, .queue = std::move(queue), .id = id});
    }
    if (earliest) wake_.notify_one();
  }

  void Stop() {
    {
      std::lock_guard lock(mutex_);
      if (stopped_) return;
      stopped_ = true;
    }
    wake_.notify_one();
    thread_.join();
  }

 private:
  struct Timer {
    SteadyTime at;
    std::uint64_t sequence;
    std::weak_ptr<Queue> queue;
    TimerId id;
    bool operator>(const Timer& other) const {
      return std::pair(at, sequence) > std::pair(other.at, other.sequence);
    }
  };

  void Work() {
    std::unique_lock lock(mutex_);
    while (!stopped_) {
      if (heap_.empty()) {
        wake_.wait(lock);
        continue;
      }
      const SteadyTime at = heap_.top().at;
      if (std::chrono::steady_clock::now() < at) {
        wake_.wait_until(lock, at);
        continue;
      }
      const Timer timer = heap_.top();
      heap_.pop();
      lock.unlock();
      if (const std::shared_ptr<Queue> queue = timer.queue.lock()) queue->Fire(timer.id);
      lock.lock();
    }
  }

  std::mutex mutex_;
  std::condition_variable wake_;
  std::priority_queue<Timer, std::vector<Timer>, std::greater<>> heap_;
  std::uint64_t next_sequence_ = 0;
  bool stopped_ = false;
  std::thread thread_;  // last: it uses the others
};

// Every queue there is, so that Stop() finds them.
class RealExecutor::Registry {
 public:
  // Queues that come after Stop() are born closed.
  void Add(const std::shared_ptr<Queue>& queue, std::string_view name) {
    std::lock_guard lock(mutex_);
    if (stopped_) {
      queue->Close();
      return;
    }
    std::erase_if(queues_, [](const Entry& one) { return one.queue.expired(); });
    queues_.push_back({queue, std::string(name) + " #" + std::to_string(++serial_)});
  }
  std::vector<std::pair<std::string, Duration>> CpuTimes() {
    std::vector<Entry> entries;
    {
      std::lock_guard lock(mutex_);
      entries = queues_;
    }
    std::vector<std::pair<std::string, Duration>> times;
    for (Entry& one : entries) {
      if (const auto queue = one.queue.lock()) times.emplace_back(one.name, queue->cpu_time());
    }
    return times;
  }
  std::vector<std::shared_ptr<Queue>> Stop() {
    std::lock_guard lock(mutex_);
    stopped_ = true;
    std::vector<std::shared_ptr<Queue>> all;
    for (const Entry& one : queues_) {
      if (std::shared_ptr<Queue> queue = one.queue.lock()) all.push_back(std::move(queue));
    }
    return all;
  }

 private:
  struct Entry {
    std::weak_ptr<Queue> queue;
    std::string name;
  };

  std::mutex mutex_;
  bool stopped_ = false;
  std::uint64_t serial_ = 0;
  std::vector<Entry> queues_;
};

namespace {

// A strand's face over its queue.
template <class Queue, class Timers, bool kDispatches>
class StrandFace : public Strand {
 public:
  StrandFace(std::shared_ptr<Queue> queue, std::shared_ptr<Timers> timers)
      : queue_(std::move(queue)), timers_(std::move(timers)) {}
  ~StrandFace() override { queue_->Abandon(); }

  void Post(Closure closure) override { queue_->Post(std::move(closure)); }
  void Dispatch(Closure closure) override {
    if (!kDispatches || HurriedTurn::Active()) {
      queue_->Post(std::move(closure));
      return;
    }
    // The closure may destroy the strand.
    const std::shared_ptr<Queue> queue = queue_;
    queue->Dispatch(std::move(closure));
  }
  TimerId After(Duration delay, Closure closure) override {
    const TimerId id = queue_->AddTimer(std::move(closure));
    timers_->Add(delay, queue_, id);
    return id;
  }
  bool Cancel(TimerId timer) override { return queue_->Cancel(timer); }
  bool IsCurrent() const override { return queue_->IsCurrent(); }
  bool Stopped() const override { return queue_->closed(); }
  Duration CpuTime() const override { return queue_->cpu_time(); }

 private:
  const std::shared_ptr<Queue> queue_;
  const std::shared_ptr<Timers> timers_;
};

}  // namespace

class RealExecutor::PoolStrand final : public Queue {
 public:
  explicit PoolStrand(std::shared_ptr<ThreadPool> pool) : pool_(std::move(pool)) {}

 private:
  void Schedule() override { pool_->Add(shared_from_this()); }

  const std::shared_ptr<ThreadPool> pool_;
};

// A queue on the threads that may block.
class RealExecutor::BlockingStrand final : public Queue {
 public:
  explicit BlockingStrand(std::shared_ptr<ThreadPool> pool) : pool_(std::move(pool)) {}

  void Abandon() override {
    Queue::Abandon();
    Settle();
  }

 private:
  void Schedule() override { pool_->Add(shared_from_this()); }

  const std::shared_ptr<ThreadPool> pool_;
};

// A queue with a thread of its own.
class RealExecutor::ThreadStrand final : public Queue {
 public:
  explicit ThreadStrand(std::string name)
      : thread_([this, name = std::move(name)] {
          NameThisThread(name);
          Work();
        }) {}
  ~ThreadStrand() override { End(false); }

  // Waits here: the last reference may be the timer thread's, which must neither wait nor let the
  // strand's owner go on before the thread has ended.
  void Abandon() override {
    Queue::Abandon();
    End(false);
  }

  // Lets the running turn end, and nothing after it.
  void Join() { End(true); }

 private:
  void End(bool drop) {
    {
      std::lock_guard lock(wake_mutex_);
      ended_ = true;
      dropped_ = dropped_ || drop;
    }
    wake_.notify_one();
    if (thread_.joinable()) thread_.join();
  }

  void Schedule() override {
    {
      std::lock_guard lock(wake_mutex_);
      ready_ = true;
    }
    wake_.notify_one();
  }

  void Work() {
    std::unique_lock lock(wake_mutex_);
    while (true) {
      wake_.wait(lock, [this] { return ready_ || ended_; });
      if (dropped_ || !ready_) return;
      ready_ = false;
      lock.unlock();
      const bool more = RunTurn();
      lock.lock();
      if (more) ready_ = true;
    }
  }

  std::mutex wake_mutex_;
  std::condition_variable wake_;
  bool ready_ = false;
  bool ended_ = false;
  bool dropped_ = false;
  std::thread thread_;  // last: it uses the others
};

RealExecutor::RealExecutor(std::size_t threads)
    : timers_(std::make_shared<Timers>()), registry_(std::make_shared<Registry>()) {
  if (threads == 0) threads = std::max<std::size_t>(1, std::thread::hardware_concurrency());
  pool_ = std::make_shared<ThreadPool>(
      ThreadPool::Options{.name = "pool-", .threads_at_first = threads, .threads_max = threads});
  blocking_pool_ = std::make_shared<ThreadPool>(
      ThreadPool::Options{.name = "blocking-",
                          .threads_at_first = 1,
                          .threads_max = std::max(kBlockingThreads, 2 * threads)});
  disk_read_pool_ = std::make_shared<ThreadPool>(
      ThreadPool::Options{.name = "disk-read-",
                          .threads_at_first = 1,
                          .threads_max = std::max(kDiskReadThreads, 4 * threads)});
  scan_pool_ = std::make_shared<ThreadPool>(ThreadPool::Options{.name = "scan-",
                                                                .threads_at_first = 1,
                                                                .threads_max = 2 * threads,
                                                                .niceness = kScanNiceness});
  long_pool_ = std::make_shared<ThreadPool>(ThreadPool::Options{
      .name = "long-", .threads_at_first = 1, .threads_max = 2 * threads, .niceness = kNiceness});
  long_pace_ = std::make_unique<LongWorkPace>(threads, RealClock().Now(),
                                              ReadCpuClock(CLOCK_PROCESS_CPUTIME_ID));
  held_back_ = NewStrand("held back");
}

RealExecutor::~RealExecutor() { Stop(); }

std::unique_ptr<Strand> RealExecutor::NewStrand(std::string_view name) {
  std::shared_ptr<Queue> queue = std::make_shared<PoolStrand>(pool_);
  registry_->Add(queue, name);
  return std::make_unique<StrandFace<Queue, Timers, true>>(std::move(queue), timers_);
}

std::unique_ptr<Strand> RealExecutor::NewBlockingStrand(std::string_view name) {
  std::shared_ptr<Queue> queue = std::make_shared<BlockingStrand>(blocking_pool_);
  registry_->Add(queue, name);
  return std::make_unique<StrandFace<Queue, Timers, true>>(std::move(queue), timers_);
}

std::unique_ptr<Strand> RealExecutor::NewThreadStrand(std::string_view name) {
  std::shared_ptr<Queue> queue = std::make_shared<ThreadStrand>(std::string(name));
  registry_->Add(queue, name);
  return std::make_unique<StrandFace<Queue, Timers, false>>(std::move(queue), timers_);
}

void RealExecutor::Post(Closure closure) { pool_->Add(std::move(closure)); }

void RealExecutor::PostDiskRead(Closure closure) {
  ++disk_read_jobs_;
  disk_read_pool_->Add(std::move(closure));
}

void RealExecutor::PostLong(Duration patience, Closure closure) {
  Closure work = [this, closure = std::move(closure)]() mutable {
    const Duration before = ReadCpuClock(CLOCK_THREAD_CPUTIME_ID);
    closure();
    long_pace_->Worked(RealClock().Now(), ReadCpuClock(CLOCK_THREAD_CPUTIME_ID) - before);
  };
  const Duration pause = std::min(
      patience, long_pace_->Pause(RealClock().Now(), ReadCpuClock(CLOCK_PROCESS_CPUTIME_ID)));
  if (pause <= Duration(0)) return long_pool_->Add(std::move(work));
  held_back_->After(pause,
                    [this, work = std::move(work)]() mutable { long_pool_->Add(std::move(work)); });
}

void RealExecutor::PostScan(bool urgent, Closure closure) {
  urgent ? scan_pool_->AddUrgent(std::move(closure)) : scan_pool_->Add(std::move(closure));
}

std::vector<std::pair<std::string, Duration>> RealExecutor::CpuTimes() const {
  return registry_->CpuTimes();
}

void RealExecutor::Stop() {
  timers_->Stop();
  const std::vector<std::shared_ptr<Queue>> queues = registry_->Stop();
  for (const std::shared_ptr<Queue>& queue : queues) {
    if (auto* thread = dynamic_cast<ThreadStrand*>(queue.get())) thread->Join();
  }
  blocking_pool_->Stop();
  disk_read_pool_->Stop();
  scan_pool_->Stop();
  long_pool_->Stop();
  pool_->Stop();
  for (const std::shared_ptr<Queue>& queue : queues) queue->Close();
}

}  // namespace flotilla
