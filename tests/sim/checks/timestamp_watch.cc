#include "tests/sim/checks/timestamp_watch.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <optional>

#include "base/timestamp.h"

namespace flotilla::sim {
namespace {

constexpr std::uint32_t kAsk = 50;
constexpr Duration kBetweenTimestampsMax = std::chrono::milliseconds(20);
constexpr Duration kTimestampWithin = std::chrono::seconds(2);
// Timestamps count whole milliseconds.
constexpr Duration kEarlyMax = std::chrono::milliseconds(2);

}  // namespace

TimestampWatch::TimestampWatch(EventLoop* loop, SimCluster* cluster, std::uint64_t seed)
    : loop_(loop),
      cluster_(cluster),
      roamer_({.seed = seed,
               .event = kAsk,
               .between_max = kBetweenTimestampsMax,
               .within = kTimestampWithin},
              loop, cluster) {}

void TimestampWatch::Ask() {
  const std::optional<int> node = roamer_.AnyNode();
  const std::uint64_t count = roamer_.random().Between(1, 4);
  if (!node) return;
  roamer_.TakeTimestamps(
      *node, count,
      [this, count, before = newest_, asked = loop_->now()](const StatusOr<Timestamp>& first) {
        if (!first.ok()) return;
        ++answers_;
        loop_->Trace(first->value());
        Note(before, *first, count);
        CheckPace(asked, *first);
      });
}

void TimestampWatch::CheckPace(MonoTime asked, Timestamp given) {
  if (!cluster_->clocks_sane()) return;
  const Duration time = std::chrono::milliseconds(MillisecondsOf(given));
  const Duration offset = time - asked.time_since_epoch();
  least_offset_ = std::min(least_offset_.value_or(offset), offset);
  const Duration early = time - loop_->horizon().time_since_epoch() - *least_offset_;
  if (early > kEarlyMax && failure_.empty()) {
    failure_ = fmt::format("keys expire {:.3f} s early at timestamp {}, although clocks are sane",
                           InSeconds(early), given.value());
  }
}

void TimestampWatch::Note(Timestamp before, Timestamp first, std::uint64_t count) {
  const Timestamp last = first + (count - 1);
  if (first <= before && failure_.empty()) {
    failure_ = fmt::format("timestamp {} was asked for when {} had been received already",
                           first.value(), before.value());
  }
  const auto next = given_.upper_bound(last);
  if (next != given_.begin() && std::prev(next)->second >= first && failure_.empty()) {
    failure_ = fmt::format("timestamps {} to {} were given twice", first.value(), last.value());
  }
  given_[first] = last;
  newest_ = std::max(newest_, last);
}

}  // namespace flotilla::sim
