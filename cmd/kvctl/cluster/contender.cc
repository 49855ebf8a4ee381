#include "cmd/kvctl/cluster/contender.h"

#include <fmt/format.h>

namespace flotilla::kvctl {

Contender::~Contender() {
  leaving_.request_stop();
  monitor_.Stop();
  // A lost lease has ended or is about to, and the cluster may be unreachable.
  if (!keeper_ || !keeper_->status().ok()) return;
  keeper_.reset();
  const Status revoked = leases_->Revoke(lease_id_);
  if (revoked.ok() || lost_.stop_requested()) return;
  session_.Warn(fmt::format("{}: {}",
                            ReasonOf(revoked) == Reason::kLeaseNotFound
                                ? "the lock was lost before its release"
                                : "the lock is held until its lease expires",
                            MessageOf(revoked)));
}

StatusOr<client::AcquireResult> Contender::Acquire(const client::ClientOptions& client,
                                                   const std::string& name, Duration ttl,
                                                   client::AcquireOptions options,
                                                   StopOnInterrupt& stop) {
  ASSIGN_OR_RETURN(locks_, client::Locks::Create(client));
  ASSIGN_OR_RETURN(leases_, client::Leases::Create(client));
  ASSIGN_OR_RETURN(const client::Lease lease, leases_->Grant(ttl));
  lease_id_ = lease.id;
  keeper_ = std::make_unique<client::LeaseKeeper>(*leases_, lease);
  session_.Detail(fmt::format("waiting for {} with lease {}", session_.Show(name), lease.id));

  const std::stop_callback on_loss(keeper_->lost(), [&stop] { stop.RequestStop(); });
  options.stop = stop.token();
  StatusOr<client::AcquireResult> result = locks_->Acquire(name, lease.id, options);
  RETURN_IF_ERROR(keeper_->status());
  if (!result.ok() || !result->acquired) return result;
  on_lease_lost_.emplace(keeper_->lost(), [this] { lost_.request_stop(); });
  monitor_.Add([this, fence = result->fence] {
    if (locks_->AwaitLoss(fence, leaving_.get_token()).ok()) lost_.request_stop();
  });
  return result;
}

Status Contender::CheckHeld() const {
  RETURN_IF_ERROR(keeper_->status());
  if (!lost_.stop_requested()) return absl::OkStatus();
  return Error(Reason::kLockLost, "its key was deleted or overwritten, or its lease has ended");
}

JsonObject ContenderJson(const client::LockContender& contender) {
  JsonObject json;
  json.Number64("lease_id", contender.lease_id)
      .Number64("token", contender.token)
      .Bytes("value", contender.value);
  return json;
}

}  // namespace flotilla::kvctl
