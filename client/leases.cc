#include "client/leases.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "client/client.h"
#include "client/internal/transport/endpoint_rotation.h"
#include "client/internal/transport/grpc_world.h"
#include "client/internal/wire/wire.h"
#include "flotilla/v1/lease.pb.h"

namespace flotilla::client {
namespace {

constexpr int kRenewalsPerTtl = 3;
constexpr int kRenewalAttemptsPerTtl = 5;

Duration DurationFromWire(const google::protobuf::Duration& from) {
  return std::chrono::seconds(from.seconds()) + Duration(from.nanos());
}

LeaseInfo LeaseInfoFromWire(const v1::LeaseInfo& from) {
  return {.id = from.lease_id(),
          .ttl = DurationFromWire(from.ttl()),
          .remaining = DurationFromWire(from.remaining()),
          .owner = from.owner()};
}

StatusOr<Lease> RenewLease(EndpointRotation& endpoints, const EndpointRotation::Plan& plan,
                           std::uint64_t lease_id) {
  v1::KeepAliveRequest request;
  request.add_lease_ids(lease_id);
  v1::KeepAliveResponse response;
  MonoTime sent;
  RETURN_IF_ERROR(endpoints.Call(plan, {"/flotilla.v1.Leases/KeepAlive", &request, &response},
                                 [&] { sent = endpoints.world()->Now(); }));
  if (response.ttl_ms_size() != 1) {
    return Error(Reason::kInternal, "the node's response does not match the renewal");
  }
  if (response.ttl_ms(0) == 0) {
    return Error(
        Reason::kLeaseNotFound,
        fmt::format("lease {} has expired, was revoked, never existed, or belongs to another user",
                    lease_id));
  }
  return Lease{
      .id = lease_id, .ttl = std::chrono::milliseconds(response.ttl_ms(0)), .renewed_at = sent};
}

Status LeaseNotRenewed(const Lease& lease, const Status& cause) {
  return Error(
      Reason::kDeadlineExceeded,
      fmt::format("lease {} was not renewed within its TTL of {:g} s, and may have "
                  "expired{}{}",
                  lease.id, InSeconds(lease.ttl), cause.ok() ? "" : ": ", MessageOf(cause)));
}

}  // namespace

StatusOr<std::unique_ptr<Leases>> Leases::Create(const ClientOptions& options) {
  return CreateIn(std::make_shared<GrpcWorld>(options), options);
}

StatusOr<std::unique_ptr<Leases>> Leases::CreateIn(std::shared_ptr<BlockingWorld> world,
                                                   const ClientOptions& options) {
  RETURN_IF_ERROR(ValidateOptions(options));
  return std::unique_ptr<Leases>(new Leases(std::make_shared<EndpointRotation>(
      options, std::move(world), EndpointRotation::Nodes::kMembers)));
}

Leases::Leases(std::shared_ptr<EndpointRotation> endpoints) : endpoints_(std::move(endpoints)) {}

StatusOr<Lease> Leases::Grant(Duration ttl) {
  v1::GrantLeaseRequest request;
  SetDuration(std::chrono::ceil<std::chrono::milliseconds>(ttl), request.mutable_ttl());
  request.set_keyspace(endpoints_->options().keyspace);
  v1::GrantLeaseResponse response;
  MonoTime sent;
  RETURN_IF_ERROR(endpoints_->Call(endpoints_->DefaultPlan(),
                                   {"/flotilla.v1.Leases/Grant", &request, &response},
                                   [&] { sent = endpoints_->world()->Now(); }));
  const Lease lease{.id = response.lease().lease_id(),
                    .ttl = DurationFromWire(response.lease().ttl()),
                    .renewed_at = sent};
  // A slow grant, such as a cluster's first, would leave a keeper no time for its first renewal.
  if (endpoints_->world()->Now() - sent < lease.ttl / kRenewalsPerTtl) return lease;
  return KeepAlive(lease.id).value_or(lease);
}

StatusOr<Lease> Leases::KeepAlive(std::uint64_t lease_id) {
  return RenewLease(*endpoints_, endpoints_->DefaultPlan(), lease_id);
}

Status Leases::Revoke(std::uint64_t lease_id) {
  v1::RevokeLeaseRequest request;
  request.set_lease_id(lease_id);
  v1::RevokeLeaseResponse response;
  bool in_doubt = false;
  BlockingWorld& world = *endpoints_->world();
  const Status status = endpoints_->RunConnected(
      endpoints_->DefaultPlan(), [&](const std::string& address, MonoTime deadline) {
        const bool connected = world.IsConnected(address);
        Status attempt =
            world.Call(address, {"/flotilla.v1.Leases/Revoke", &request, &response}, deadline, {});
        in_doubt |= connected && ReasonOf(attempt) != Reason::kLeaseNotFound;
        return attempt;
      });
  // An attempt whose response was lost may have ended the lease.
  return in_doubt && ReasonOf(status) == Reason::kLeaseNotFound ? absl::OkStatus() : status;
}

StatusOr<LeaseInfo> Leases::Inspect(std::uint64_t lease_id, bool with_keys) {
  v1::InspectLeaseRequest request;
  request.set_lease_id(lease_id);
  request.set_keys(with_keys);
  v1::InspectLeaseResponse response;
  RETURN_IF_ERROR(endpoints_->Call(endpoints_->DefaultPlan(),
                                   {"/flotilla.v1.Leases/Inspect", &request, &response}));
  LeaseInfo info = LeaseInfoFromWire(response.lease());
  for (const v1::LeasedKey& key : response.keys()) info.keys.push_back({key.keyspace(), key.key()});
  return info;
}

StatusOr<LeasePage> Leases::List(std::uint64_t after) {
  v1::ListLeasesRequest request;
  request.set_after(after);
  v1::ListLeasesResponse response;
  RETURN_IF_ERROR(endpoints_->Call(endpoints_->DefaultPlan(),
                                   {"/flotilla.v1.Leases/List", &request, &response}));
  LeasePage page{.next_after = response.next_after()};
  for (const v1::LeaseInfo& one : response.leases()) page.leases.push_back(LeaseInfoFromWire(one));
  return page;
}

LeaseKeeper::LeaseKeeper(const Leases& leases, const Lease& lease)
    : endpoints_(leases.endpoints_),
      lease_(lease),
      thread_(endpoints_->world()->StartThread("lease", [this, lease] { RenewUntilLost(lease); })) {
}

LeaseKeeper::~LeaseKeeper() { stopping_.request_stop(); }

Status LeaseKeeper::status() const {
  const std::lock_guard lock(mutex_);
  CheckExpiry();
  return status_;
}

void LeaseKeeper::CheckExpiry() const {
  if (status_.ok() && endpoints_->world()->Now() >= lease_.renewed_at + lease_.ttl) {
    status_ = LeaseNotRenewed(lease_, absl::OkStatus());
  }
}

void LeaseKeeper::RenewUntilLost(Lease lease) {
  const std::stop_token stop = stopping_.get_token();
  while (status().ok()) {
    endpoints_->FollowMembers();
    if (!endpoints_->world()->PauseUntil(lease.renewed_at + lease.ttl / kRenewalsPerTtl, stop))
      return;
    // If this process was paused past the TTL, a renewal would time out and blame its node.
    if (!status().ok()) break;
    const Duration timeout =
        std::min(lease.ttl / kRenewalAttemptsPerTtl, endpoints_->options().timeout);
    const StatusOr<Lease> renewed = RenewLease(*endpoints_,
                                               {.deadline = lease.renewed_at + lease.ttl,
                                                .attempt_timeout = timeout,
                                                .attempt_timeout_max = timeout,
                                                .stop = stop},
                                               lease.id);
    if (stop.stop_requested()) return;
    const std::lock_guard lock(mutex_);
    if (!status_.ok()) break;
    if (renewed.ok()) {
      lease_ = lease = *renewed;
    } else if (InfoOf(ReasonOf(renewed.status())).retry == Retry::kNever) {
      status_ = renewed.status();
    } else {
      status_ = LeaseNotRenewed(lease, renewed.status());
    }
  }
  lost_.request_stop();
}

}  // namespace flotilla::client
