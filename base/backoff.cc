#include "base/backoff.h"

#include <algorithm>

namespace flotilla {

Duration BackoffPause(std::uint32_t attempt, Duration min, Duration max, Random& random) {
  const std::uint32_t doublings = std::min<std::uint32_t>(attempt == 0 ? 0 : attempt - 1, 20);
  const Duration whole = std::min(max, min * (1 << doublings));
  const auto half = static_cast<std::uint64_t>(whole.count() / 2);
  return Duration(static_cast<std::int64_t>(half + random.Between(0, half)));
}

}  // namespace flotilla
