// What the codecs of this folder share.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/coding.h"
#include "base/status.h"
#include "shard/api/lock_request.h"

namespace flotilla::wire_v1 {

inline constexpr std::uint64_t kForwardedMax = 1'000'000;
// The first byte of forwarded requests.
inline constexpr std::uint8_t kRequestFormat = 3;

inline Status Malformed() {
  return Error(Reason::kBadRequest, "a peer sent a malformed forwarded batch");
}

inline void AppendByte(std::string& out, std::uint8_t byte) {
  out.push_back(static_cast<char>(byte));
}

inline bool ReadText(Reader& reader, std::string& text) {
  std::string_view view;
  if (!reader.Prefixed(view)) return false;
  text = view;
  return true;
}

// A status with its reason and metadata, for every body that carries one.
void AppendStatus(std::string& out, const Status& status);
bool ReadStatus(Reader& reader, Status& status);

void AppendLockOwner(std::string& out, const LockOwner& owner);
bool ReadLockOwner(Reader& reader, LockOwner& owner);

}  // namespace flotilla::wire_v1
