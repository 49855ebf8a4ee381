// `kvctl txn --if ... --then ... --else ...`: a transaction in one request.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/status.h"
#include "client/one_shot.h"
#include "cmd/kvctl/cli/session.h"

namespace flotilla::kvctl {

struct OneShotText {
  std::vector<std::string> conditions = {};  // each "KEY is VALUE", "KEY absent", ...
  std::string success = {};                  // commands, separated by semicolons
  std::string failure = {};

  bool empty() const { return conditions.empty() && success.empty() && failure.empty(); }
};

// BAD_REQUEST, naming what was not understood.
StatusOr<client::OneShot> ParseOneShot(const Session& session, const OneShotText& text);

// Exits with kConflict when a condition does not hold.
Status RunOneShot(Session& session, const OneShotText& text,
                  const std::optional<client::Fence>& fence);

}  // namespace flotilla::kvctl
