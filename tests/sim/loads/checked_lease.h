// CheckedLease: a lease as its holder sees it, with the checker of its lifetime.
//
// A lease must not end before its TTL has passed, in true simulated time, since the last successful
// grant or renewal was sent, unless it was revoked. Once it has been seen to have ended, no later
// request may find it alive. Several tasks of the NodeCaller may use it at a time.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "tests/sim/loads/node_caller.h"

namespace flotilla::sim {

class CheckedLease {
 public:
  // The nodes' clocks run at most `drift_ppm_max` fast.
  CheckedLease(NodeCaller* caller, std::int64_t drift_ppm_max)
      : caller_(caller), drift_ppm_max_(drift_ppm_max) {}

  // Each of these makes one attempt on any node.
  Task<bool> Grant(Duration ttl);
  Task<bool> Renew();
  Task<bool> Revoke();
  Task<StatusOr<LeaseInfo>> Inspect(bool with_keys);
  // Finds out whether it has ended, without renewing it.
  Task<> Probe();

  // A response that has just arrived shows that the lease has ended.
  void NoteEnded(std::string_view evidence);
  // A request that was sent at `sent` has found it alive.
  void NoteAlive(MonoTime sent, std::string_view request);

  LeaseId id() const { return id_; }
  Duration ttl() const { return ttl_; }
  bool ended() const { return ended_at_.has_value(); }
  // When the last successful grant or renewal was sent.
  MonoTime renewed_at() const { return renewed_at_; }
  // The earliest time at which it may expire.
  MonoTime safe_until() const;

 private:
  Task<> CheckNoLeaseOf(std::string owner);
  void CheckNotEarly();

  NodeCaller* const caller_;
  const std::int64_t drift_ppm_max_;
  LeaseId id_;
  Duration ttl_{0};
  MonoTime renewed_at_;
  // When a revocation was first sent.
  std::optional<MonoTime> revoked_at_;
  std::uint64_t revocations_ = 0;
  // When it was first seen to have ended, and how.
  std::optional<MonoTime> ended_at_;
  std::string evidence_;
};

}  // namespace flotilla::sim
