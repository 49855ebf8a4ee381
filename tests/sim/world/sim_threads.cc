#include "tests/sim/world/sim_threads.h"

#include <utility>

#include "base/check.h"

namespace flotilla::sim {
namespace {

constexpr std::uint32_t kThreadWakeTrace = 30;

}  // namespace

class SimThreads::Handle final : public client::BackgroundThread {
 public:
  Handle(SimThreads* owner, std::shared_ptr<Thread> thread)
      : owner_(owner), thread_(std::move(thread)) {}
  ~Handle() override {
    owner_->Wait([this] { return thread_->ended; }, MonoTime::max(), {});
  }

 private:
  SimThreads* const owner_;
  const std::shared_ptr<Thread> thread_;
};

std::unique_ptr<client::BackgroundThread> SimThreads::Start(Closure work) {
  threads_.push_back(std::make_shared<Thread>());
  threads_.back()->work = std::move(work);
  Notify();
  return std::make_unique<Handle>(this, threads_.back());
}

bool SimThreads::Wait(const std::function<bool()>& ready, MonoTime deadline,
                      const std::stop_token& stop) {
  if (ready()) return true;
  CHECK(running_ != nullptr) << "only a simulated thread can block";
  const std::stop_callback on_stop(stop, [this] { Notify(); });
  if (deadline != MonoTime::max() && deadline > loop_->now()) WakeAt(deadline);
  while (!ready()) {
    if (loop_->now() >= deadline || stop.stop_requested()) return false;
    running_->fiber.Wait();
  }
  return true;
}

void SimThreads::WakeAt(MonoTime time) {
  loop_->At(time, process_, kThreadWakeTrace, [this] {
    // A thread may start another.
    const std::vector<std::shared_ptr<Thread>> threads = threads_;
    for (const std::shared_ptr<Thread>& thread : threads) {
      running_ = thread.get();
      if (thread->work) {
        thread->fiber.Run(std::exchange(thread->work, nullptr));
      } else {
        thread->fiber.Resume();
      }
      running_ = nullptr;
      if (thread->fiber.waiting()) continue;
      thread->ended = true;
      std::erase(threads_, thread);
      Notify();
    }
  });
}

}  // namespace flotilla::sim
