#include "shard/vacuum/trigger.h"

#include <algorithm>

#include "base/timestamp.h"
#include "kv/format/txn_command.h"

namespace flotilla {
namespace {

// Time that is so far behind is moved.
constexpr std::uint64_t kBehindMs = 1'000;

std::uint64_t Milliseconds(Duration time) {
  return static_cast<std::uint64_t>(time / std::chrono::milliseconds(1));
}

// Whether a run with this safe point would free enough bytes.
bool EnoughBytes(const VacuumSubject& subject, const VacuumOptions& options, Timestamp safe_point) {
  const kv::Reclaimable& space = subject.versions.reclaimable;
  std::uint64_t due = kv::BytesDue(space.dead, safe_point);
  due -= std::min(due, subject.left_bytes);
  if (subject.trust_estimate) due += kv::BytesDue(space.hidden, safe_point);
  const std::uint64_t live = space.stored_bytes - std::min(space.stored_bytes, due);
  return static_cast<double>(due) >= static_cast<double>(kv::kReclaimBytesMin) +
                                         options.fraction_min * static_cast<double>(live);
}

// Deletions stay until no transaction that began before them can commit.
Timestamp TombstonePoint(Timestamp safe_point, std::uint64_t group_time_ms) {
  const std::uint64_t ms = group_time_ms - std::min(group_time_ms, kv::kTxnAgeMsMax);
  return std::min(safe_point, Timestamp(ms << kTimestampCounterBits));
}

}  // namespace

VacuumStep NextVacuumStep(const VacuumSubject& subject, const VacuumOptions& options,
                          std::uint64_t now_ms) {
  const kv::VersionStats& versions = subject.versions;
  const auto enough = [&](std::uint64_t count) {
    const double wanted = static_cast<double>(options.versions_min) +
                          options.fraction_min * static_cast<double>(versions.live());
    return count > subject.left && static_cast<double>(count - subject.left) >= wanted;
  };
  if (enough(versions.due) || EnoughBytes(subject, options, subject.collects_up_to)) {
    return VacuumStep::kCollect;
  }
  const bool old = subject.since_last_run >= options.age_max;
  if (versions.due > 0 && old) return VacuumStep::kSweep;
  const std::uint64_t excess = versions.reclaimable.excess_bytes;
  if (excess > 0 && (excess != subject.left_excess_bytes || old)) return VacuumStep::kCollect;
  if (versions.reclaimable.needs_flush) return VacuumStep::kFlush;
  // What is dead, and not yet due.
  const auto due_at = [&](Timestamp safe_point, std::uint64_t group_time_ms) {
    const kv::Spread dead{.count = versions.dead,
                          .first = versions.dead_first.value(),
                          .last = versions.dead_last.value()};
    const std::uint64_t due = dead.Until(safe_point) +
                              versions.tombstones.Until(TombstonePoint(safe_point, group_time_ms));
    return enough(due) || (old && due > 0) || EnoughBytes(subject, options, safe_point);
  };
  if (subject.safe_point > subject.collects_up_to &&
      due_at(subject.safe_point, MillisecondsOf(subject.last_timestamp))) {
    return VacuumStep::kFlush;
  }
  const std::uint64_t kept_ms = std::max(subject.retention_ms, Milliseconds(options.unheard_max));
  if (!subject.leads || kept_ms >= now_ms ||
      MillisecondsOf(subject.last_timestamp) + kBehindMs > now_ms) {
    return VacuumStep::kNothing;
  }
  const auto at = [&](std::uint64_t ms_ago) {
    return Timestamp((now_ms - std::min(now_ms, ms_ago)) << kTimestampCounterBits);
  };
  const Timestamp held =
      std::max(subject.oldest_reader, at(subject.retention_ms + Milliseconds(options.hold_max)));
  const Timestamp reachable = std::min(at(kept_ms), held);
  const bool helps = reachable > subject.safe_point && due_at(reachable, now_ms);
  return helps ? VacuumStep::kMoveTime : VacuumStep::kNothing;
}

}  // namespace flotilla
