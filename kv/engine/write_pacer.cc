#include "kv/engine/write_pacer.h"

#include <algorithm>
#include <chrono>
#include <cmath>
#include <utility>

namespace flotilla::kv {
namespace {

constexpr std::size_t kPacedBacklog = 2;
// At this many memtables, the active one included, the writer gets the throughput of the flushes.
constexpr double kSteadyBacklog = 2.5;
// Each further memtable divides the writer's throughput by this.
constexpr double kSlowdownPerMemtable = 3;
constexpr Duration kWriteDelayMin = std::chrono::milliseconds(1);
// A disk that hangs is left to the limit on memtables.
constexpr Duration kWriteDelayMax = std::chrono::milliseconds(250);

double SecondsPerByte(Duration time, std::uint64_t bytes) {
  // The time of a smaller flush is mostly that of its syncs.
  constexpr std::uint64_t kFlushBytesMin = 4 << 20;
  return std::chrono::duration<double>(time).count() /
         static_cast<double>(std::max(bytes, kFlushBytesMin));
}

}  // namespace

void WritePacer::BeginFlush(Duration now) {
  flush_began_ = now;
  flush_bytes_ = 0;
  for (const Sealed& memtable : sealed_) flush_bytes_ += memtable.bytes;
}

void WritePacer::OnSealed(std::uint64_t first_sequence, Duration now) {
  const std::lock_guard lock(mutex_);
  // The column families are sealed together, and each reports it.
  if (active_bytes_ == 0) return;
  sealed_.push_back({.first_sequence = first_sequence, .bytes = std::exchange(active_bytes_, 0)});
  if (sealed_.size() == 1) BeginFlush(now);
}

void WritePacer::OnFlushed(std::uint64_t last_sequence, Duration now) {
  const std::lock_guard lock(mutex_);
  std::uint64_t bytes = 0;
  for (; !sealed_.empty() && sealed_.front().first_sequence <= last_sequence; sealed_.pop_front()) {
    bytes += sealed_.front().bytes;
  }
  if (bytes == 0) return;
  last_seconds_per_byte_ = SecondsPerByte(now - flush_began_, bytes);
  BeginFlush(now);
}

Duration WritePacer::OnWrite(std::uint64_t bytes, Duration now) {
  const std::lock_guard lock(mutex_);
  active_bytes_ += bytes;
  if (sealed_.size() < kPacedBacklog) return Duration(0);
  // A flush that has not ended yet is at least this slow.
  const double seconds_per_byte =
      std::max(last_seconds_per_byte_, SecondsPerByte(now - flush_began_, flush_bytes_));
  const double fill =
      static_cast<double>(active_bytes_) / static_cast<double>(sealed_.back().bytes);
  const double backlog = static_cast<double>(sealed_.size()) + std::min(fill, 1.0);
  const std::chrono::duration<double> delay(
      static_cast<double>(bytes) * seconds_per_byte *
      std::pow(kSlowdownPerMemtable, backlog - kSteadyBacklog));
  owed_ += delay < kWriteDelayMax ? std::chrono::duration_cast<Duration>(delay) : kWriteDelayMax;
  return owed_ < kWriteDelayMin ? Duration(0) : std::exchange(owed_, Duration(0));
}

bool WritePacer::pacing() const {
  const std::lock_guard lock(mutex_);
  return sealed_.size() >= kPacedBacklog;
}

}  // namespace flotilla::kv
