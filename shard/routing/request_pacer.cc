#include "shard/routing/request_pacer.h"

#include <algorithm>
#include <utility>
#include <variant>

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
// Gets that arrive in larger batches, on average, are worth rounds of their own.
constexpr std::size_t kPacedGetsPerArrivalMax = 32;

}  // namespace

bool RequestPacer::MayWait(const Ticket& ticket) const {
  if (rule_.applies == PacingRule::Applies::kToGets) {
    // Forwarded gets arrive in batches, and their sender usually completes the quorum.
    return std::holds_alternative<GetCall>(ticket.request().call) && !ticket.batch->sender().node;
  }
  return ticket.is_write() && ticket.command().size() <= kPacedWriteBytesMax &&
         (rule_.applies == PacingRule::Applies::kToWrites || kv::IsTxnCommand(ticket.command())) &&
         !kv::IsIngestCommand(ticket.command());
}

void RequestPacer::Hold(std::vector<Ticket>& tickets, std::size_t in_flight) {
  const auto requests = static_cast<std::size_t>(
      std::ranges::count_if(tickets, [this](const Ticket& one) { return MayWait(one); }));
  if (requests == 0) return;
  const MutexLock lock(mutex_);
  const MonoTime now = clock_->Now();
  if (const Duration age = now - window_.begun; age >= kWindow) {
    longest_ = age < 2 * kWindow ? LongestAfter(window_) : Duration::zero();
    if (longest_ == Duration::zero()) lateness_ = {};
    window_ = {.begun = now};
  }
  window_.requests += requests;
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

void RequestPacer::Clear() { TakeHeld(); }

std::vector<Ticket> RequestPacer::TakeHeld() {
  const MutexLock lock(mutex_);
  return std::exchange(held_, {});
}

Duration RequestPacer::LongestAfter(const Window& window) const {
  if (window.requests < rule_.requests_min || window.arrivals < rule_.arrivals_min ||
      window.senders.size() < rule_.senders_min || window.in_flight_max < rule_.in_flight_min) {
    return {};
  }
  if (rule_.applies == PacingRule::Applies::kToGets &&
      window.requests > kPacedGetsPerArrivalMax * window.arrivals) {
    return {};
  }
  if (rule_.in_flight_min == 0) return rule_.interval_max;
  return Duration(kWindow) * static_cast<Duration::rep>(2 * window.in_flight_max) /
         static_cast<Duration::rep>(3 * window.requests);
}

void RequestPacer::StartProbe(MonoTime now) {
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
Duration RequestPacer::Interval() const {
  if (lateness_ < kLatenessMin) return {};
  for (const int divisor : {1, 2, 4}) {
    const Duration interval = rule_.interval_max / divisor;
    if (interval <= std::min(longest_, kIntervalPerLateness * lateness_)) return interval;
  }
  return {};
}

}  // namespace flotilla
