// DirectTicket: lets the node at the other end of a stream open one direct connection.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

namespace flotilla::raft {

inline constexpr char kDirectPreface = '\xF7';

struct DirectTicket {
  static constexpr std::size_t kIdBytes = 16;
  static constexpr std::size_t kKeyBytes = 32;

  // Nothing if the system has no secure random numbers.
  static std::optional<DirectTicket> Make(bool encrypted);
  static std::optional<DirectTicket> Decode(std::string_view bytes);
  std::string Encode() const { return id + key; }

  std::string id;
  // Empty for a plaintext connection.
  std::string key;
};

}  // namespace flotilla::raft
