// Alarm: one timer for all timeouts of a client. It rings at the earliest time that was asked for.
//
// Later times are forgotten, so the listener must check everything that can be due and set the
// alarm again. Not synchronized: the listener locks its own mutex before it calls Acknowledge().
#pragma once

#include <algorithm>
#include <functional>
#include <memory>
#include <utility>

#include "base/clock.h"
#include "base/executor.h"

namespace flotilla::client {

class Alarm {
 public:
  class Listener {
   public:
    virtual ~Listener() = default;
    // Called on the alarm's strand, also for timers that an earlier one has superseded.
    virtual void OnAlarm(MonoTime set_for) = 0;
  };

  // `listener` is first called after construction, so it may use weak_from_this().
  Alarm(std::unique_ptr<Strand> strand, std::function<std::weak_ptr<Listener>()> listener)
      : strand_(std::move(strand)), listener_(std::move(listener)) {}

  // Makes the alarm ring no later than `at`.
  void RingBy(MonoTime at, MonoTime now) {
    if (at >= set_for_) return;
    set_for_ = at;
    strand_->After(std::max(at - now, Duration::zero()), [weak = listener_(), at] {
      if (const auto listener = weak.lock()) listener->OnAlarm(at);
    });
  }

  // Returns false for a superseded timer. Otherwise it clears the alarm.
  bool Acknowledge(MonoTime set_for) {
    if (set_for != set_for_) return false;
    set_for_ = MonoTime::max();
    return true;
  }

 private:
  const std::unique_ptr<Strand> strand_;
  const std::function<std::weak_ptr<Listener>()> listener_;
  MonoTime set_for_ = MonoTime::max();
};

}  // namespace flotilla::client
