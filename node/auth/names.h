// The rule for the names of users and roles. They are safe in logs and in gRPC's metadata.
#pragma once

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <string_view>

#include "absl/strings/ascii.h"
#include "base/status.h"

namespace flotilla::auth {

inline constexpr std::size_t kAccountNameBytesMax = 256;

inline bool IsNameOf(std::string_view name, std::size_t bytes_max, std::string_view punctuation) {
  const auto allowed = [&](char letter) {
    return absl::ascii_isalnum(static_cast<unsigned char>(letter)) || punctuation.contains(letter);
  };
  return !name.empty() && name.size() <= bytes_max && name.find_first_of("-. ") != 0 &&
         name.back() != ' ' && std::ranges::all_of(name, allowed);
}

// The rule before cluster version 19.
inline bool IsPlainName(std::string_view name) { return IsNameOf(name, 64, "_-.@"); }

// BAD_REQUEST unless it can be the name of a `kind`, which is "user" or "role".
inline Status CheckName(std::string_view kind, std::string_view name) {
  if (IsNameOf(name, kAccountNameBytesMax, "_-.@:/+=,* ")) return absl::OkStatus();
  return Error(Reason::kBadRequest,
               fmt::format("a {} name must have 1 to {} of a-z, A-Z, 0-9, `_-.@:/+=,*` and inner "
                           "spaces, and must not start with `-` or `.`",
                           kind, kAccountNameBytesMax));
}

}  // namespace flotilla::auth
