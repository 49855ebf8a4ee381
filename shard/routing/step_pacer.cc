#include "shard/routing/step_pacer.h"

#include <algorithm>
#include <utility>

#include "base/turn.h"
#include "kv/format/txn_command.h"

namespace flotilla {
namespace {

constexpr Duration kPacingWindow = 4 * StepPacer::kIntervalMax;
// With fewer in a window, waiting would gather too little. Three nodes never have so many senders.
constexpr std::size_t kPacedStepsMin = 64;
constexpr std::size_t kPacedSendersMin = 4;
constexpr Duration kPacingIntervalMin = std::chrono::milliseconds(8);
// The interval is at most this many times the lateness.
constexpr int kIntervalPerLateness = 12;
// A larger step is worth an entry of its own.
constexpr std::size_t kPacedStepBytesMax = 16 << 10;

bool IsSmallStep(const Ticket& ticket) {
  return ticket.is_write() && ticket.command().size() <= kPacedStepBytesMax &&
         kv::IsTxnCommand(ticket.command()) && !kv::IsIngestCommand(ticket.command());
}

}  // namespace

void StepPacer::Hold(std::vector<Ticket>& tickets) {
  const auto steps = static_cast<std::size_t>(std::ranges::count_if(tickets, IsSmallStep));
  if (steps == 0) return;
  const MutexLock lock(mutex_);
  Count(clock_->Now(), steps, tickets.front().batch->sender().node);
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
    if (!IsSmallStep(ticket)) return false;
    held_.push_back(std::move(ticket));
    return true;
  });
}

void StepPacer::Clear() { TakeHeld(); }

std::vector<Ticket> StepPacer::TakeHeld() {
  const MutexLock lock(mutex_);
  return std::exchange(held_, {});
}

void StepPacer::Count(MonoTime now, std::size_t steps, NodeId sender) {
  if (const Duration age = now - window_.begun; age >= kPacingWindow) {
    crowded_ = age < 2 * kPacingWindow && window_.steps >= kPacedStepsMin &&
               window_.senders.size() >= kPacedSendersMin;
    if (!crowded_) lateness_ = {};
    window_ = {.begun = now};
  }
  window_.steps += steps;
  if (window_.senders.size() < kPacedSendersMin) window_.senders.insert(sender);
  if (crowded_ && !probing_) StartProbe(now);
}

void StepPacer::StartProbe(MonoTime now) {
  probing_ = true;
  // A constant delay could fall in step with the period of a CPU quota.
  probes_ = (probes_ + 3) % 10;
  const Duration delay = std::chrono::milliseconds(10 + probes_);
  strand_->After(delay, [this, due = now + delay] {
    const MutexLock lock(mutex_);
    probing_ = false;
    const Duration late = std::min<Duration>(clock_->Now() - due, kIntervalMax);
    lateness_ += (late - lateness_) / 8;
  });
}

// Each interval divides the longer ones, so that nodes with different ones still release together.
Duration StepPacer::Interval() const {
  if (!crowded_) return {};
  for (Duration interval = kIntervalMax; interval >= kPacingIntervalMin; interval /= 2) {
    if (interval <= kIntervalPerLateness * lateness_) return interval;
  }
  return {};
}

}  // namespace flotilla
