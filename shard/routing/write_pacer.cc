#include "shard/routing/write_pacer.h"

#include <algorithm>
#include <utility>

#include "base/turn.h"
#include "kv/format/txn_command.h"

namespace flotilla {
namespace {

// The interval is at most this many times the lateness.
constexpr int kIntervalPerLateness = 12;
// The timers of an idle machine can be nearly this late.
constexpr Duration kLatenessMin = std::chrono::microseconds(200);
// A larger write is worth an entry of its own.
constexpr std::size_t kPacedWriteBytesMax = 16 << 10;

}  // namespace

bool WritePacer::MayWait(const Ticket& ticket) const {
  return ticket.is_write() && ticket.command().size() <= kPacedWriteBytesMax &&
         (!rule_.only_txn_steps || kv::IsTxnCommand(ticket.command())) &&
         !kv::IsIngestCommand(ticket.command());
}

void WritePacer::Hold(std::vector<Ticket>& tickets, std::size_t in_flight) {
  const auto writes = static_cast<std::size_t>(
      std::ranges::count_if(tickets, [this](const Ticket& one) { return MayWait(one); }));
  if (writes == 0) return;
  const MutexLock lock(mutex_);
  const MonoTime now = clock_->Now();
  if (const Duration age = now - window_.begun; age >= kWindow) {
    longest_ = age < 2 * kWindow ? LongestAfter(window_) : Duration::zero();
    if (longest_ == Duration::zero()) lateness_ = {};
    window_ = {.begun = now};
  }
  window_.writes += writes;
  ++window_.arrivals;
  window_.in_flight_max = std::max(window_.in_flight_max, in_flight);
  if (window_.senders.size() < rule_.senders_min)
    window_.senders.insert(tickets.front().batch->sender().node);
  if (longest_ > Duration::zero() && !probing_) StartProbe(now);

  const Duration interval = Interval();
  if (interval == Duration::zero()) return;
  if (held_.empty()) {
    // Nodes whose clocks agree release together, so their messages travel together too.
    strand_->After(interval - clock_->WallNow() % interval, [this] {
      const GatheringTurn turn;
      release_(TakeHeld());
    });
  }
  std::erase_if(tickets, [this](Ticket& ticket) {
    mutex_.AssertHeld();
    if (!MayWait(ticket)) return false;
    held_.push_back(std::move(ticket));
    return true;
  });
}

void WritePacer::Clear() { TakeHeld(); }

std::vector<Ticket> WritePacer::TakeHeld() {
  const MutexLock lock(mutex_);
  return std::exchange(held_, {});
}

Duration WritePacer::LongestAfter(const Window& window) const {
  if (window.writes < rule_.writes_min || window.arrivals < rule_.arrivals_min ||
      window.senders.size() < rule_.senders_min || window.in_flight_max < rule_.in_flight_min) {
    return {};
  }
  if (rule_.in_flight_min == 0) return rule_.interval_max;
  return Duration(kWindow) * static_cast<Duration::rep>(2 * window.in_flight_max) /
         static_cast<Duration::rep>(3 * window.writes);
}

void WritePacer::StartProbe(MonoTime now) {
  probing_ = true;
  // A constant delay could fall in step with the period of a CPU quota.
  probes_ = (probes_ + 3) % 10;
  const Duration delay = std::chrono::milliseconds(10 + probes_);
  strand_->After(delay, [this, due = now + delay] {
    const MutexLock lock(mutex_);
    probing_ = false;
    const Duration late = std::min<Duration>(clock_->Now() - due, rule_.interval_max);
    lateness_ += (late - lateness_) / 8;
  });
}

// Each interval divides the longer ones, so that nodes with different ones still release together.
Duration WritePacer::Interval() const {
  if (lateness_ < kLatenessMin) return {};
  for (const int divisor : {1, 2, 4}) {
    const Duration interval = rule_.interval_max / divisor;
    if (interval <= std::min(longest_, kIntervalPerLateness * lateness_)) return interval;
  }
  return {};
}

}  // namespace flotilla
