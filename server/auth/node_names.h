// A user with the name of the nodes' certificates could act as a node.
#pragma once

#include <fmt/format.h>

#include <algorithm>
#include <string_view>

#include "base/status.h"
#include "base/text_input.h"

namespace flotilla::auth {

// `node_names` is the text of --tls-node-name.
inline Status CheckNotNodeName(std::string_view node_names, std::string_view user) {
  if (user.empty() ||
      (user != node_names && std::ranges::count(SplitCommaList(node_names), user) == 0)) {
    return absl::OkStatus();
  }
  return Error(Reason::kBadRequest,
               fmt::format("the name {} is reserved for the nodes' certificates", user));
}

}  // namespace flotilla::auth
