#include "tests/bench/load.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <condition_variable>
#include <memory>
#include <mutex>
#include <thread>

#include "base/random.h"
#include "cmd/kvctl/output/histogram.h"
#include "tests/bench/workload.h"

namespace flotilla::bench {
namespace {

class Worker;

// What the workers of one load share.
struct Shared {
  System* system = nullptr;
  Executor* executor = nullptr;
  const Clock* clock = nullptr;
  // Null: put each key once.
  Workload* workload = nullptr;
  std::uint32_t keys = 0;
  bool open_loop = false;
  std::atomic<bool> stop = false;
  std::atomic<std::uint64_t> errors = 0;
  std::atomic<std::uint32_t> preload_next = 0;
  kvctl::Histogram latencies = {};

  std::mutex mutex = {};
  std::condition_variable ended = {};
  std::vector<Worker*> idle = {};  // guarded by mutex
};

// One operation in flight. In a closed loop, the next starts when it ends.
class Worker final : public Completion {
 public:
  Worker(Shared* shared, std::uint32_t number, std::uint32_t of, std::uint64_t seed)
      : shared_(shared),
        random_(seed + number),
        own_keys_(std::max(1u, shared->keys / of)),
        own_key_(number * own_keys_) {}

  void Begin(MonoTime arrival) {
    started_ = arrival;
    if (shared_->workload == nullptr) {
      operation_ = {.kind = OpKind::kPut, .key = shared_->preload_next.fetch_add(1)};
      if (operation_.key >= shared_->keys) return Rest();
    } else {
      operation_ = shared_->workload->Next(random_);
      if (shared_->workload->needs_own_keys()) UseOwnKey();
    }
    shared_->system->Start(operation_.kind, operation_.key, operation_.argument, this);
  }

  void Done(bool ok, std::uint64_t version) override {
    if (!ok) {
      shared_->errors.fetch_add(1, std::memory_order_relaxed);
      version_ = 0;
      // Elsewhere: a refused call completes inside Start().
      shared_->executor->Post([this] { Next(shared_->clock->Now()); });
      return;
    }
    if (std::exchange(operation_.then_put, false)) {
      return shared_->system->Start(OpKind::kPut, operation_.key, 0, this);
    }
    version_ = version;
    const MonoTime now = shared_->clock->Now();
    if (counts_) shared_->latencies.Add(static_cast<std::uint64_t>((now - started_).count()));
    Next(now);
  }

 private:
  // A worker that compares and sets stays on one key, whose version it learns from a first read.
  // Transactions take its keys one after the other.
  void UseOwnKey() {
    const bool chained = operation_.kind == OpKind::kCas || operation_.kind == OpKind::kTxnIf ||
                         shared_->system->name() == "etcd";
    counts_ = version_ != 0 || !chained;
    if (!chained) round_ = (round_ + 1) % own_keys_;
    operation_ = {.kind = counts_ ? operation_.kind : OpKind::kGet,
                  .key = own_key_ + round_,
                  .argument = version_};
  }

  void Next(MonoTime now) {
    if (shared_->open_loop || shared_->stop.load(std::memory_order_relaxed)) return Rest();
    Begin(now);
  }

  void Rest() {
    const std::lock_guard lock(shared_->mutex);
    shared_->idle.push_back(this);
    shared_->ended.notify_all();
  }

  Shared* const shared_;
  Random random_;
  const std::uint32_t own_keys_;
  const std::uint32_t own_key_;
  std::uint32_t round_ = 0;
  std::uint64_t version_ = 0;
  bool counts_ = true;
  Operation operation_;
  MonoTime started_;
};

// Runs the load until `stop` is set. The destructor waits for the operations in flight.
class Workers {
 public:
  Workers(Shared* shared, std::uint32_t count, std::uint64_t seed, std::uint32_t rate = 0)
      : shared_(shared) {
    shared_->open_loop = rate > 0;
    for (std::uint32_t i = 0; i < count; ++i) {
      workers_.push_back(std::make_unique<Worker>(shared, i, count, seed));
    }
    if (shared_->open_loop) {
      for (const auto& worker : workers_) shared_->idle.push_back(worker.get());
      arrivals_ = std::thread([this, rate] { Offer(Duration(std::chrono::seconds(1)) / rate); });
    } else {
      for (const auto& worker : workers_) worker->Begin(shared_->clock->Now());
    }
  }
  ~Workers() {
    if (arrivals_.joinable()) arrivals_.join();
    std::unique_lock lock(shared_->mutex);
    shared_->ended.wait(lock, [&] { return shared_->idle.size() == workers_.size(); });
  }

 private:
  void Offer(Duration interval) {
    for (MonoTime arrival = shared_->clock->Now(); !shared_->stop; arrival += interval) {
      std::this_thread::sleep_for(arrival - shared_->clock->Now());
      std::unique_lock lock(shared_->mutex);
      if (shared_->idle.empty()) continue;
      Worker* const worker = shared_->idle.back();
      shared_->idle.pop_back();
      lock.unlock();
      worker->Begin(arrival);
    }
  }

  Shared* const shared_;
  std::vector<std::unique_ptr<Worker>> workers_;
  std::thread arrivals_;
};

// Lets `duration` pass, and returns the lowest throughput of its seconds.
double WatchSeconds(const Shared& shared, Duration duration) {
  const auto slices = std::max<std::int64_t>(1, duration / std::chrono::seconds(1));
  double lowest = 0;
  for (std::int64_t slice = 0; slice < slices; ++slice) {
    const MonoTime began = shared.clock->Now();
    const std::uint64_t before = shared.latencies.Count();
    Pass(*shared.executor, duration / slices);
    const std::chrono::duration<double> elapsed = shared.clock->Now() - began;
    const double rate = static_cast<double>(shared.latencies.Count() - before) / elapsed.count();
    lowest = slice == 0 ? rate : std::min(lowest, rate);
  }
  return lowest;
}

}  // namespace

void Pass(Executor& executor, Duration duration) {
  std::mutex mutex;
  std::condition_variable passed;
  bool over = false;
  const auto strand = executor.NewStrand("bench timer");
  strand->After(duration, [&] {
    std::lock_guard lock(mutex);
    over = true;
    passed.notify_all();
  });
  std::unique_lock lock(mutex);
  passed.wait(lock, [&] { return over; });
}

StatusOr<Row> RunLoad(System& system, const LoadOptions& options, Executor& executor,
                      const Clock& clock) {
  Workload workload(options.op, options.keys, options.outstanding);
  Shared shared{.system = &system,
                .executor = &executor,
                .clock = &clock,
                .workload = &workload,
                .keys = options.keys};
  Row row{.system = std::string(system.name()),
          .api = std::string(system.api()),
          .op = options.op,
          .outstanding = options.outstanding,
          .rate = options.rate};
  std::uint64_t count = 0;
  {
    Workers workers(&shared, options.outstanding, options.seed, options.rate);
    Pass(executor, options.warm_up);
    std::vector<double> cpu;
    for (const int pid : options.server_pids) cpu.push_back(CpuMicros({pid}));
    const MonoTime before = clock.Now();
    shared.latencies.Clear();
    row.ops_per_s_min = WatchSeconds(shared, options.duration);
    count = shared.latencies.Count();
    const std::chrono::duration<double> elapsed = clock.Now() - before;
    row.ops_per_s = static_cast<double>(count) / elapsed.count();
    for (std::size_t i = 0; i < cpu.size() && count > 0; ++i) {
      const double used = CpuMicros({options.server_pids[i]}) - cpu[i];
      row.cpu_us_per_op.push_back(used / static_cast<double>(count));
      row.server_cpu_us_per_op += row.cpu_us_per_op.back();
    }
    row.p50_us = shared.latencies.QuantileMicros(0.5);
    row.p99_us = shared.latencies.QuantileMicros(0.99);
    row.p999_us = shared.latencies.QuantileMicros(0.999);
    row.max_us = shared.latencies.QuantileMicros(1);
    shared.stop = true;
  }
  row.errors = shared.errors;
  if (count == 0 || row.errors * 100 > count) {
    return Error(Reason::kInternal,
                 fmt::format("{} {} {} at {}: {} operations, {} errors", row.system, row.api,
                             row.op, row.outstanding, count, row.errors));
  }
  return row;
}

Status Preload(System& system, std::uint32_t keys, Executor& executor, const Clock& clock) {
  Shared shared{.system = &system, .executor = &executor, .clock = &clock, .keys = keys};
  {
    constexpr std::size_t kBytesInFlight = 8 << 20;
    const std::size_t outstanding = std::clamp<std::size_t>(kBytesInFlight / ValueOf(0).size(), 1,
                                                            system.api() == "batch" ? 2048 : 256);
    Workers workers(&shared, static_cast<std::uint32_t>(outstanding), 1);
  }
  if (shared.errors > 0) {
    return Error(Reason::kInternal,
                 fmt::format("{} of the {} first puts failed", shared.errors.load(), keys));
  }
  return absl::OkStatus();
}

}  // namespace flotilla::bench
