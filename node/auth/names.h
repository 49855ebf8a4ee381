// The rule for the names of users and roles. They are also safe as file names and in logs.
#pragma once

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <string_view>

#include "absl/strings/ascii.h"
#include "base/status.h"

namespace flotilla::auth {

inline constexpr std::size_t kAccountNameBytesMax = 64;

// BAD_REQUEST unless it can be the name of a `kind`, which is "user" or "role".
inline Status CheckName(std::string_view kind, std::string_view name) {
  const auto allowed = [](unsigned char letter) {
    return absl::ascii_isalnum(letter) || letter == '_' || letter == '-' || letter == '.' ||
           letter == '@';
  };
  if (!name.empty() && name.size() <= kAccountNameBytesMax && name[0] != '-' && name[0] != '.' &&
      std::ranges::all_of(name, allowed)) {
    return absl::OkStatus();
  }
  return Error(
      Reason::kBadRequest,
      fmt::format("a {} name must have 1 to {} of a-z, A-Z, 0-9, `_`, `-`, `.` and `@`, and must "
                  "not start with `-` or `.`",
                  kind, kAccountNameBytesMax));
}

}  // namespace flotilla::auth
