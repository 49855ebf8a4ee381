// ManualStrand: keeps closures and timers in a queue, from which the test runs them by hand.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <utility>

#include "base/executor.h"

namespace flotilla::raft {

class ManualStrand final : public Strand {
 public:
  struct Queue {
    std::deque<Closure> closures;
    std::map<TimerId, Closure> timers;
    TimerId next_timer = 1;
  };
  explicit ManualStrand(std::shared_ptr<Queue> queue) : queue_(std::move(queue)) {}

  void Post(Closure closure) override { queue_->closures.push_back(std::move(closure)); }
  TimerId After(Duration, Closure closure) override {
    queue_->timers.emplace(queue_->next_timer, std::move(closure));
    return queue_->next_timer++;
  }
  bool Cancel(TimerId timer) override { return queue_->timers.erase(timer) > 0; }
  bool IsCurrent() const override { return true; }
  bool Stopped() const override { return false; }

 private:
  std::shared_ptr<Queue> queue_;
};

}  // namespace flotilla::raft
