// What the codecs of the Protocol Buffers bodies of peer calls share. Pure functions.
#pragma once

#include <algorithm>
#include <chrono>
#include <climits>
#include <cstddef>
#include <cstdint>
#include <string_view>
#include <vector>

#include "base/clock.h"
#include "base/status.h"
#include "flotilla/internal/call_types.pb.h"
#include "shard/api/lock_request.h"

namespace flotilla {

inline constexpr std::size_t kForwardedMax = 1'000'000;
inline constexpr std::uint64_t kPeerTimeoutMsMax = 24ull * 60 * 60 * 1000;

inline Status Malformed() {
  return Error(Reason::kBadRequest, "a peer sent a malformed forwarded batch");
}

// The time left as a `timeout_ms` field, which is at least 1.
inline std::uint64_t TimeoutMs(Duration left) {
  const auto ms = std::chrono::duration_cast<std::chrono::milliseconds>(left).count();
  return static_cast<std::uint64_t>(std::max<std::int64_t>(ms, 1));
}

// The functions below that return bool return false for malformed input.

inline bool ParseMessage(std::string_view bytes, google::protobuf::MessageLite& message) {
  return bytes.size() <= INT_MAX &&
         message.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
}

// Accepts the enumerators from `first` to `last`.
template <class Enum>
bool ReadEnum(int number, Enum first, Enum last, Enum& value) {
  if (number < static_cast<int>(first) || number > static_cast<int>(last)) return false;
  value = static_cast<Enum>(number);
  return true;
}

// Converts the elements of a repeated field in order, with `bool read(element, T&)`.
template <class Field, class T, class Read>
bool ReadRepeated(const Field& field, std::size_t count_max, std::vector<T>& all, Read read) {
  const auto count = static_cast<std::size_t>(field.size());
  if (count > count_max) return false;
  all.reserve(count);
  for (const auto& element : field) {
    if (!read(element, all.emplace_back())) return false;
  }
  return true;
}

void ToMessage(const Status& status, internal::CallStatus& out);
bool FromMessage(const internal::CallStatus& in, Status& status);

void ToMessage(const LockOwner& owner, internal::LockOwner& out);
LockOwner FromMessage(const internal::LockOwner& in);

}  // namespace flotilla
