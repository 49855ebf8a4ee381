#include "tests/sim/world/event_loop.h"

#include <algorithm>
#include <vector>

#include "base/random.h"

namespace flotilla::sim {

EventLoop::EventLoop(std::FILE* trace_file) : trace_file_(trace_file) {}

EventLoop::~EventLoop() {
  // The destructor of a closure may post another event.
  while (!heap_.empty()) std::exchange(heap_, {});
}

void EventLoop::Trace(std::uint64_t value) {
  trace_ = (trace_ ^ value) * 0xff51afd7ed558ccdull;
  trace_ ^= trace_ >> 32;
  if (trace_file_ != nullptr) {
    std::fprintf(trace_file_, "%lld %016llx\n",
                 static_cast<long long>(now_.time_since_epoch().count()),
                 static_cast<unsigned long long>(value));
  }
}

void EventLoop::At(MonoTime time, ProcessId process, std::uint32_t what, Closure closure) {
  heap_.push_back({.time = std::max(time, now_),
                   .number = next_++,
                   .event = std::make_unique<Event>(process, what, std::move(closure))});
  std::push_heap(heap_.begin(), heap_.end());
}

void EventLoop::RunUntil(MonoTime time) {
  while (!heap_.empty() && heap_.front().time <= time) {
    std::pop_heap(heap_.begin(), heap_.end());
    const Scheduled next = std::move(heap_.back());
    heap_.pop_back();
    now_ = next.time;
    Event& event = *next.event;
    if (paused_.contains(event.process)) {
      waiting_.emplace(event.process, std::move(event));
      continue;
    }
    ++events_;
    Trace(static_cast<std::uint64_t>(now_.time_since_epoch().count()));
    Trace(static_cast<std::uint64_t>(event.process) << 32 | event.what);
    charged_ = Duration(0);
    event.closure();
    event.closure = nullptr;
    if (meter_) meter_(event.process, std::exchange(strand_, {}));
    charged_ = Duration(0);
  }
  now_ = std::max(now_, time);
}

void EventLoop::Purge(ProcessId process) {
  std::vector<Event> doomed;
  const auto own = std::partition(heap_.begin(), heap_.end(), [process](const Scheduled& one) {
    return one.event->process != process;
  });
  // Destructors may post events, so they run in the order of time.
  std::sort(own, heap_.end());
  for (auto one = heap_.end(); one != own;) doomed.push_back(std::move(*(--one)->event));
  heap_.erase(own, heap_.end());
  std::make_heap(heap_.begin(), heap_.end());
  const auto [first, last] = waiting_.equal_range(process);
  for (auto one = first; one != last; ++one) doomed.push_back(std::move(one->second));
  waiting_.erase(first, last);
  paused_.erase(process);
}

void EventLoop::Resume(ProcessId process, Duration jitter) {
  paused_.erase(process);
  const auto [first, last] = waiting_.equal_range(process);
  std::vector<Event> events;
  for (auto one = first; one != last; ++one) events.push_back(std::move(one->second));
  waiting_.erase(first, last);
  Random random(trace_);
  const auto draw = [&] {
    return Duration(
        static_cast<std::int64_t>(random.Below(static_cast<std::uint64_t>(jitter.count()) + 1)));
  };
  // Often before any peer.
  Duration clients = draw();
  if (clients < jitter / 2) clients = Duration(0);
  for (Event& event : events) {
    Duration wait{0};
    if (event.what >= kFirstPeerEvent && event.what < kFirstClientEvent) wait = draw();
    if (event.what >= kFirstClientEvent && event.what < kEndOfNetworkEvents) wait = clients;
    At(now_ + wait, event.process, event.what, std::move(event.closure));
  }
}

}  // namespace flotilla::sim
