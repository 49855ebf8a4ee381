#include "shard/replica/time/moment.h"

#include <algorithm>
#include <chrono>
#include <cstdint>

#include "base/planted.h"

namespace flotilla {
namespace {

// A session is not shown the newest, but what all replicas have that lag as usual: were it taken
// ahead by each of them in turn, the next one would have to catch up first.
constexpr std::chrono::milliseconds kSessionLag{500};

}  // namespace

std::optional<Timestamp> MomentFor(const MomentWanted& wanted, const ReplicaState& state) {
  const Timestamp whole = std::max(state.applied, state.closed);
  if (!whole) return std::nullopt;
  if (wanted.as_of) return wanted.as_of <= whole ? std::optional(wanted.as_of) : std::nullopt;
  const Timestamp seen = Planted(Plant::kSessionForgotten) ? Timestamp() : wanted.seen;
  if (seen > whole) return std::nullopt;
  if (wanted.staleness_max != Duration::max()) {
    if (!state.age || *state.age > wanted.staleness_max) return std::nullopt;
    return whole;
  }
  constexpr std::uint64_t kLag = std::uint64_t{kSessionLag.count()} << kTimestampCounterBits;
  if (!seen || whole.value() <= kLag) return whole;
  return std::max(seen, Timestamp(whole.value() - kLag));
}

}  // namespace flotilla
