#include "kv/mvcc/safe_point.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/planted.h"
#include "base/timestamp.h"

namespace flotilla::kv {

Status SafePoint::CheckReadable(Timestamp as_of) const {
  const Timestamp safe = value();
  if (!as_of || as_of >= safe || Planted(Plant::kReadsCollected)) return absl::OkStatus();
  return Error(
      Reason::kTimestampTooOld,
      fmt::format("group {} has garbage-collected the versions needed to read at timestamp {}; the "
                  "oldest readable timestamp is {}: read at a later timestamp, or increase the "
                  "retention (`kvctl keyspace alter --retention`)",
                  group_.value(), as_of.value(), safe.value()));
}

void SafePoint::Advance(Timestamp now, Timestamp resolved) {
  const std::uint64_t now_ms = MillisecondsOf(now);
  const std::uint64_t kept_ms = std::max(retention_ms(), readers_.unheard_ms.load());
  if (now_ms <= kept_ms) return;
  const std::uint64_t by_retention = (now_ms - kept_ms) << kTimestampCounterBits;
  const std::uint64_t retained_from_ms = now_ms - std::min(now_ms, retention_ms());
  const std::uint64_t held_from_ms =
      retained_from_ms - std::min(retained_from_ms, readers_.hold_ms_max.load());
  const std::uint64_t by_readers =
      std::max(readers_.oldest.load(), held_from_ms << kTimestampCounterBits);
  RaiseTo(Timestamp(std::min({by_retention, by_readers, resolved.value(), hold_.load()})));
}

}  // namespace flotilla::kv
