// BudgetQueue: the watchers of one hub that wait for the SendBudget. Feed strand.
#pragma once

#include <chrono>
#include <functional>
#include <memory>
#include <utility>

#include "base/task.h"
#include "node/feed/send_budget.h"
#include "node/feed/watcher_queue.h"

namespace flotilla {

class BudgetQueue {
 public:
  // The pointers outlive the scope's tasks. `resume` gets each watcher when its turn has come.
  BudgetQueue(SendBudget* budget, const Clock* clock, TaskScope* scope,
              std::function<void(Watcher&)> resume)
      : budget_(*budget), clock_(clock), scope_(scope), resume_(std::move(resume)) {}

  // Whether the watcher would have to wait for room, or would pass others that do.
  bool Blocks(const Watcher& watcher) const {
    return !HasRoom(watcher) || (running_ && waiting_.HasPeersOf(watcher));
  }
  bool HasRoom(const Watcher& watcher) const {
    return !budget_.IsExhaustedFor(watcher.share.get());
  }

  void Add(Watcher& watcher) {
    watcher.busy = true;
    waiting_.Push(watcher.shared_from_this());
    if (!std::exchange(running_, true)) scope_->Spawn(Run());
  }

 private:
  Task<> Run() {
    constexpr Duration kPollPeriod = std::chrono::milliseconds(2);
    while (!waiting_.empty()) {
      budget_.DisconnectStalled(clock_->Now(), /*short_of_room=*/waiting_.HasUntenanted());
      const bool go_on = co_await SleepFor(kPollPeriod);
      if (!go_on) break;
      while (const auto watcher = waiting_.Pop(std::bind_front(&BudgetQueue::HasRoom, this))) {
        watcher->busy = false;
        resume_(*watcher);
      }
    }
    running_ = false;
  }

  SendBudget& budget_;
  const Clock* const clock_;
  TaskScope* const scope_;
  const std::function<void(Watcher&)> resume_;
  // It may hold watchers that have ended.
  WatcherQueue waiting_;
  bool running_ = false;
};

}  // namespace flotilla
