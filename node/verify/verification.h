// Verification: the interface through which a node compares the replicas of a group (README.md).
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/status.h"
#include "base/types.h"
#include "raft/core/types.h"

namespace flotilla {

// proto/flotilla/v1/verify.proto describes these five types, and has the same numbers.
enum class ReplicaVerdict : std::uint8_t {
  kEqual = 1,
  kDiffers = 2,
  kNoMajority = 3,
  kCorrupt = 4,
  kNotChecked = 5,
};

enum class StatePart : std::uint8_t { kKeys = 1, kLocks = 2, kSessions = 3, kMetadata = 4 };

struct ReplicaDifference {
  StatePart part = StatePart::kKeys;
  // Encoded keys, both inclusive. Empty if the difference concerns no key.
  std::string first = {};
  std::string last = {};
  std::uint64_t count = 0;

  bool operator==(const ReplicaDifference&) const = default;
};

struct ReplicaReport {
  NodeId node;
  ReplicaVerdict verdict = ReplicaVerdict::kNotChecked;
  std::string detail = {};
  std::vector<ReplicaDifference> differences = {};
};

struct VerifyReport {
  GroupId group;
  raft::Index index = {};
  std::uint64_t bytes_read = 0;
  std::vector<ReplicaReport> replicas = {};
};

// Whether the verdict shows that some replica of the group is wrong.
constexpr bool IsFinding(ReplicaVerdict verdict) {
  return verdict != ReplicaVerdict::kEqual && verdict != ReplicaVerdict::kNotChecked;
}

// At this rate the pause after the largest page is still far shorter than a capture's idle timeout.
inline constexpr std::uint64_t kVerifyRateMin = 1 << 20;
inline constexpr std::uint64_t kVerifyPageBytesMax = 1 << 20;

struct VerifyRequest {
  GroupId group;
  std::uint64_t bytes_per_second = 64 << 20;
};

// Both run on any thread and must not block. `on_end` runs once, and last.
struct VerifyObserver {
  std::function<void(std::uint64_t bytes_read)> on_progress;
  std::function<void(const StatusOr<VerifyReport>&)> on_end;
};

struct VerifyOptions {
  // How often each group is checked automatically, and how fast. Zero turns that off.
  Duration interval{0};
  std::uint64_t bytes_per_second = 8 << 20;
  // Tests lower it, so that little data makes many pages.
  std::uint64_t page_bytes = kVerifyPageBytesMax;
};

struct VerifyStats {
  // The checks that this node has coordinated, and those of them that left a replica unchecked.
  std::uint64_t checks = 0;
  std::uint64_t incomplete_checks = 0;
  // Of this node's replicas.
  std::uint64_t bytes_read = 0;
  std::uint64_t captures = 0;
};

class Verification {
 public:
  virtual ~Verification() = default;

  // Ends the check with CANCELLED. It may be called on any thread at any time.
  using Interrupt = std::function<void()>;
  // Any thread. Replicas that cannot be compared are named in the report. The errors are
  // SHARD_NOT_FOUND, VERSION_MISMATCH, BAD_REQUEST, OVERLOADED, NOT_READY and NODE_STOPPING.
  virtual Interrupt Verify(VerifyRequest request, VerifyObserver observer) = 0;
};

}  // namespace flotilla
