#include "client/internal/policy/attempts.h"

#include <fmt/format.h>

#include "client/internal/policy/retry.h"

namespace flotilla::client {

std::optional<Status> Attempts::Judge(const Status& end, MonoTime next) {
  // Of all attempts, or only of this one, which has a limit of its own.
  const bool late = ReasonOf(end) == Reason::kDeadlineExceeded;
  if (late && next >= deadline_ && !before_.ok()) {
    return Annotate(before_,
                    fmt::format("after {} attempts, the last of which hit the deadline", number_));
  }
  if (end.ok() || !MayRunAgain(end)) return end;
  if (next >= deadline_) return Annotate(end, fmt::format("after {} attempts", number_));
  if (!late || before_.ok()) before_ = end;
  ++number_;
  return std::nullopt;
}

}  // namespace flotilla::client
