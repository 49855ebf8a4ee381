// Fence: proof of holding a lock (client/locks.h), as plain data and as text.
//
// A write or transaction that carries a fence is committed only while the lock is still held, and
// fails with LOCK_LOST otherwise.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/status.h"

namespace flotilla::client {

struct Fence {
  // The lock's keyspace, which need not be that of the write. Empty: "default".
  std::string keyspace = {};
  // The holder's key.
  std::string key = {};
  // Each holder of a lock has a larger token than all earlier ones.
  std::uint64_t token = 0;

  bool operator==(const Fence&) const = default;
};

// Returns KEYSPACE:KEY:TOKEN, for passing a fence to another process. Bytes that a shell would
// interpret are written as %XX.
std::string FormatFence(const Fence& fence);
// Reads what FormatFence() has written. BAD_REQUEST for anything else.
StatusOr<Fence> ParseFence(std::string_view text);

}  // namespace flotilla::client
