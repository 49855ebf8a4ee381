// RealExecutor: strands on a pool of threads, for production and for tests of what has threads.
//
// Shutdown: Stop() lets running closures end, joins every thread and destroys what did not run.
// Owners of strands are destroyed after Stop() and before the executor. Destroying a blocking
// strand, or one with a thread of its own, before Stop() waits until everything that was posted to
// it has run.
#pragma once

#include <cstddef>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/executor.h"

namespace flotilla {

class LongWorkPace;
class ThreadPool;

class RealExecutor final : public Executor {
 public:
  // `threads`: of the pool; 0: one per core.
  explicit RealExecutor(std::size_t threads = 0);
  ~RealExecutor() override;

  std::unique_ptr<Strand> NewStrand(std::string_view name) override;
  // Blocking strands hold each other up once so many of them are stuck at one time, or twice
  // `threads` if that is more.
  static constexpr std::size_t kBlockingThreads = 16;
  std::unique_ptr<Strand> NewBlockingStrand(std::string_view name) override;
  std::unique_ptr<Strand> NewThreadStrand(std::string_view name) override;
  void Post(Closure closure) override;
  // So many of these run at one time, or four times `threads` if that is more.
  static constexpr std::size_t kDiskReadThreads = 16;
  void PostDiskRead(Closure closure) override;
  std::uint64_t disk_read_jobs() const override { return disk_read_jobs_.load(); }
  void PostLong(Duration patience, Closure closure) override;
  void PostScan(bool urgent, Closure closure) override;

  // Strand::CpuTime() of all strands, each under its name and a serial number. Any thread.
  std::vector<std::pair<std::string, Duration>> CpuTimes() const;

  // Any thread but the executor's own. Idempotent.
  void Stop();

 private:
  class Timers;
  class Queue;
  class PoolStrand;
  class BlockingStrand;
  class ThreadStrand;
  class Registry;

  std::shared_ptr<ThreadPool> pool_;
  std::shared_ptr<ThreadPool> blocking_pool_;
  std::shared_ptr<ThreadPool> disk_read_pool_;
  std::atomic<std::uint64_t> disk_read_jobs_{0};
  std::shared_ptr<ThreadPool> scan_pool_;
  std::shared_ptr<ThreadPool> long_pool_;
  std::unique_ptr<LongWorkPace> long_pace_;
  std::shared_ptr<Timers> timers_;
  std::shared_ptr<Registry> registry_;
  std::unique_ptr<Strand> held_back_;  // long work waits in its timers, not on a thread
};

}  // namespace flotilla
