// Session: what a client has seen so far: the largest timestamp of its answers. Reads with
// ReadConsistency::kSession are at least as new. Any thread. Internal to the library.
#pragma once

#include <atomic>
#include <cstdint>

#include "base/raise.h"
#include "base/types.h"

namespace flotilla::client {

class Session {
 public:
  void Saw(Timestamp timestamp) { Raise(seen_, timestamp.value()); }
  Timestamp seen() const { return Timestamp(seen_.load()); }

 private:
  std::atomic<std::uint64_t> seen_{0};
};

}  // namespace flotilla::client
