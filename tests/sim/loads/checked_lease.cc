#include "tests/sim/loads/checked_lease.h"

#include <fmt/format.h>

#include <algorithm>
#include <tuple>
#include <utility>
#include <vector>

namespace flotilla::sim {
namespace {

// Leases are promised to last their TTL on clocks that run at most this fast.
constexpr std::int64_t kToleratedDriftPpm = 20'000;

}  // namespace

MonoTime CheckedLease::safe_until() const {
  const std::int64_t drift_ppm = std::max(drift_ppm_max_, kToleratedDriftPpm);
  return renewed_at_ + ttl_ / (1'000'000 + drift_ppm) * (1'000'000 + kToleratedDriftPpm);
}

Task<bool> CheckedLease::Grant(Duration ttl) {
  using Result = StatusOr<LeaseInfo>;
  const NodeCaller::Target target = co_await caller_->AnyNode();
  const MonoTime sent = caller_->now();
  const std::string owner = std::to_string(caller_->random().Next());
  const Result granted = co_await caller_->Call<Result>(
      target, [&](Node& node, MonoTime deadline, NodeCaller::Reply<Result> reply) {
        node.leases().Grant({.ttl = ttl, .owner = owner}, deadline, std::move(reply));
      });
  caller_->CheckStatus("Grant", granted.status());
  if (!granted.ok() && !MayTakeEffect(granted.status())) co_await CheckNoLeaseOf(owner);
  if (!granted.ok()) co_return false;
  if (!granted->id || granted->ttl != ttl) caller_->Fail("a grant returned a wrong id or TTL");
  id_ = granted->id;
  ttl_ = ttl;
  renewed_at_ = sent;
  co_return true;
}

Task<> CheckedLease::CheckNoLeaseOf(std::string owner) {
  using Result = StatusOr<LeasePage>;
  const NodeCaller::Target target = co_await caller_->AnyNode();
  const Result page = co_await caller_->Call<Result>(
      target, [](Node& node, MonoTime deadline, NodeCaller::Reply<Result> reply) {
        node.leases().List(LeaseId(), kLeasesPerCallMax, {.deadline = deadline}, std::move(reply));
      });
  if (page.ok() && std::ranges::count(page->leases, owner, &LeaseInfo::owner) > 0) {
    caller_->Fail("a grant that was refused has made a lease");
  }
}

Task<bool> CheckedLease::Renew() {
  using Result = StatusOr<std::vector<Duration>>;
  const NodeCaller::Target target = co_await caller_->AnyNode();
  const MonoTime sent = caller_->now();
  const Result ttls = co_await caller_->Call<Result>(
      target, [&](Node& node, MonoTime deadline, NodeCaller::Reply<Result> reply) {
        node.leases().KeepAlive({id_}, {.deadline = deadline}, std::move(reply));
      });
  caller_->CheckStatus("KeepAlive", ttls.status());
  if (!ttls.ok()) co_return false;
  if (*ttls == std::vector{Duration(0)}) {
    NoteEnded("KeepAlive did not find it");
    co_return false;
  }
  if (*ttls != std::vector{ttl_}) caller_->Fail("KeepAlive returned a wrong TTL");
  NoteAlive(sent, "KeepAlive");
  renewed_at_ = std::max(renewed_at_, sent);
  CheckNotEarly();
  co_return true;
}

Task<bool> CheckedLease::Revoke() {
  const NodeCaller::Target target = co_await caller_->AnyNode();
  const bool first = !revoked_at_;
  if (first) revoked_at_ = caller_->now();
  const std::uint64_t number = ++revocations_;
  const Status status = co_await caller_->Call<Status>(
      target, [&](Node& node, MonoTime deadline, NodeCaller::Reply<Status> reply) {
        node.leases().Revoke(id_, {.deadline = deadline}, std::move(reply));
      });
  caller_->CheckStatus("Revoke", status);
  if (status.ok()) NoteEnded("it was revoked");
  // The error promises that nothing has happened, so the lease must last as if it was never sent.
  if (first && !status.ok() && !MayTakeEffect(status) && revocations_ == number) {
    revoked_at_.reset();
    CheckNotEarly();
  }
  if (ReasonOf(status) == Reason::kLeaseNotFound) {
    if (first && caller_->now() < safe_until()) {
      caller_->Fail(fmt::format("lease {:x} was alive, but Revoke did not find it", id_.value()));
    }
    NoteEnded("Revoke did not find it");
  }
  co_return status.ok();
}

Task<StatusOr<LeaseInfo>> CheckedLease::Inspect(bool with_keys) {
  using Result = StatusOr<LeaseInfo>;
  const NodeCaller::Target target = co_await caller_->AnyNode();
  const MonoTime sent = caller_->now();
  Result info = co_await caller_->Call<Result>(
      target, [&](Node& node, MonoTime deadline, NodeCaller::Reply<Result> reply) {
        node.leases().Inspect(id_, with_keys, {.deadline = deadline}, std::move(reply));
      });
  caller_->CheckStatus("Inspect", info.status());
  if (info.ok()) NoteAlive(sent, "Inspect");
  if (ReasonOf(info.status()) == Reason::kLeaseNotFound) NoteEnded("Inspect did not find it");
  co_return info;
}

Task<> CheckedLease::Probe() { std::ignore = co_await Inspect(/*with_keys=*/false); }

void CheckedLease::NoteEnded(std::string_view evidence) {
  if (ended_at_) return;
  ended_at_ = caller_->now();
  evidence_ = evidence;
  CheckNotEarly();
}

void CheckedLease::NoteAlive(MonoTime sent, std::string_view request) {
  if (!ended_at_ || sent < *ended_at_) return;
  caller_->Fail(fmt::format("lease {:x} had ended at {:.3f} s ({}), but a later {} succeeded",
                            id_.value(), InSeconds(ended_at_->time_since_epoch()), evidence_,
                            request));
}

void CheckedLease::CheckNotEarly() {
  if (!ended_at_ || *ended_at_ >= safe_until()) return;
  if (revoked_at_ && *revoked_at_ <= *ended_at_) return;
  caller_->Fail(fmt::format(
      "lease {:x} ended early: it has a TTL of {:.3f} s and was renewed at {:.3f} s, but at {:.3f} "
      "s {}",
      id_.value(), InSeconds(ttl_), InSeconds(renewed_at_.time_since_epoch()),
      InSeconds(ended_at_->time_since_epoch()), evidence_));
}

}  // namespace flotilla::sim
