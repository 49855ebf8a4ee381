// PolicySeed: what the cluster's first policy starts from. Plain data.
#pragma once

#include <string>

namespace flotilla::auth {

struct PolicySeed {
  // A random secret.
  std::string token_key = {};
  bool enabled = false;
};

}  // namespace flotilla::auth
