#include "server/v1/grpc/lease_service.h"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "server/auth/lease_access.h"
#include "server/v1/codec/decode_parts.h"
#include "server/v1/codec/keyspace_names.h"
#include "server/v1/codec/replication_codec.h"
#include "server/v1/grpc/rpc.h"
#include "shard/directory/tenancy.h"

namespace flotilla {
namespace {

constexpr std::uint32_t kListedLeasesDefault = 1'000;

void EncodeLease(const LeaseInfo& lease, v1::LeaseInfo& out) {
  out.set_lease_id(lease.id.value());
  EncodeDuration(lease.ttl, *out.mutable_ttl());
  EncodeDuration(lease.remaining, *out.mutable_remaining());
  out.set_owner(lease.owner);
}

// A callback that encodes a successful result, and ends the call.
template <class T, class Encode>
Leases::Done<T> EndWithResult(GuardedCall* call, Encode encode) {
  return [call, encode](const StatusOr<T>& result) {
    if (result.ok()) encode(*result);
    call->End(result.status());
  };
}

class LeaseService final : public v1::Leases::CallbackService {
 public:
  explicit LeaseService(LeaseServiceWorld world) : world_(std::move(world)) {}

  grpc::ServerUnaryReactor* Grant(grpc::CallbackServerContext* context,
                                  const v1::GrantLeaseRequest* request,
                                  v1::GrantLeaseResponse* response) override {
    GuardedCall* const call = world_.gate.Begin(context, request);
    if (!Admit(*call, /*writes=*/true)) return call;
    const MonoTime deadline = CallerOf(*context, *call).deadline;
    DecodeOrRefresh(
        world_.node->gateway(), deadline,
        [=, this] { return DecodeGrant(*request, call->permit()); },
        [=, this](StatusOr<LeaseInfo> wanted) {
          if (call->Refuse(wanted.status())) return;
          leases().Grant(*std::move(wanted), deadline,
                         EndWithResult<LeaseInfo>(call, [response](const LeaseInfo& lease) {
                           EncodeLease(lease, *response->mutable_lease());
                         }));
        });
    return call;
  }

  grpc::ServerUnaryReactor* KeepAlive(grpc::CallbackServerContext* context,
                                      const v1::KeepAliveRequest* request,
                                      v1::KeepAliveResponse* response) override {
    GuardedCall* const call = world_.gate.Begin(context, request);
    if (!Admit(*call, /*writes=*/true)) return call;
    std::vector<LeaseId> ids;
    for (const std::uint64_t id : request->lease_ids()) ids.emplace_back(id);
    const auto encode = [response](const std::vector<Duration>& ttls) {
      for (const Duration ttl : ttls) {
        response->add_ttl_ms(static_cast<std::uint64_t>(ttl / std::chrono::milliseconds(1)));
      }
    };
    leases().KeepAlive(std::move(ids), CallerOf(*context, *call),
                       EndWithResult<std::vector<Duration>>(call, encode));
    return call;
  }

  grpc::ServerUnaryReactor* Revoke(grpc::CallbackServerContext* context,
                                   const v1::RevokeLeaseRequest* request,
                                   v1::RevokeLeaseResponse*) override {
    GuardedCall* const call = world_.gate.Begin(context, request);
    if (!Admit(*call, /*writes=*/true)) return call;
    leases().Revoke(LeaseId(request->lease_id()), CallerOf(*context, *call),
                    [call](const Status& status) { call->End(status); });
    return call;
  }

  grpc::ServerUnaryReactor* Inspect(grpc::CallbackServerContext* context,
                                    const v1::InspectLeaseRequest* request,
                                    v1::InspectLeaseResponse* response) override {
    GuardedCall* const call = world_.gate.Begin(context, request);
    if (!Admit(*call, /*writes=*/false)) return call;
    const auto encode = [this, call, response](const LeaseInfo& lease) {
      EncodeLease(lease, *response->mutable_lease());
      EncodeReadableKeys(lease.keys, call->permit(), *response);
    };
    leases().Inspect(LeaseId(request->lease_id()), request->keys(), CallerOf(*context, *call),
                     EndWithResult<LeaseInfo>(call, encode));
    return call;
  }

  grpc::ServerUnaryReactor* List(grpc::CallbackServerContext* context,
                                 const v1::ListLeasesRequest* request,
                                 v1::ListLeasesResponse* response) override {
    GuardedCall* const call = world_.gate.Begin(context, request);
    if (!Admit(*call, /*writes=*/false)) return call;
    if (request->limit() > kLeasesPerCallMax) {
      call->End(Error(Reason::kBadRequest, "a page lists at most 10,000 leases: lower the limit"));
      return call;
    }
    const auto encode = [response](const LeasePage& page) {
      for (const LeaseInfo& lease : page.leases) EncodeLease(lease, *response->add_leases());
      response->set_next_after(page.next_after.value());
    };
    const LeaseCaller caller = CallerOf(*context, *call);
    const auto decode = [=, this]() -> StatusOr<LeaseCaller> {
      LeaseCaller confined = caller;
      if (request->tenant().empty()) return confined;
      ASSIGN_OR_RETURN(confined.space, SpaceOfTenant(request->tenant(), call->permit()));
      return confined;
    };
    DecodeOrRefresh(world_.node->gateway(), caller.deadline, decode,
                    [=, this](StatusOr<LeaseCaller> confined) {
                      if (call->Refuse(confined.status())) return;
                      leases().List(LeaseId(request->after()),
                                    request->limit() == 0 ? kListedLeasesDefault : request->limit(),
                                    *std::move(confined), EndWithResult<LeasePage>(call, encode));
                    });
    return call;
  }

 private:
  Leases& leases() const { return world_.node->leases(); }

  StatusOr<LeaseSpace> SpaceOfTenant(const std::string& name, const auth::Permit& permit) const {
    if (!permit.rights().admin())
      return permit.Deny("use a tenant's leases, which needs the role admin");
    const std::shared_ptr<const DirectoryImage> image = world_.node->DirectoryView();
    const KeyspaceDescriptor* const keyspace = image->FindKeyspace(name);
    if (keyspace != nullptr && keyspace->lease_space) return keyspace->lease_space;
    return Error(Reason::kKeyspaceNotFound, "no tenant has that keyspace: see `kvctl tenant list`");
  }

  // A client needs no keyspace for a lease. So one that is missing, or hidden from it, has no
  // quota.
  StatusOr<LeaseInfo> DecodeGrant(const v1::GrantLeaseRequest& request,
                                  const auth::Permit& permit) const {
    const std::shared_ptr<const DirectoryImage> image = world_.node->DirectoryView();
    const KeyspaceDescriptor* const keyspace =
        request.keyspace().empty() ? image->FindDefault() : image->FindKeyspace(request.keyspace());
    const bool counts = keyspace != nullptr && permit.rights().Sees(keyspace->name) &&
                        (!keyspace->lease_space || request.for_tenant());
    LeaseInfo lease = counts ? LeaseFor(*keyspace) : LeaseInfo();
    if (request.for_tenant()) {
      ASSIGN_OR_RETURN(lease.space, SpaceOfTenant(request.keyspace(), permit));
      lease.account = lease.space.mask;
    }
    lease.id = LeaseId(request.lease_id());
    lease.ttl = DecodeDuration(request.ttl()).value_or(Duration(0));
    if (!request.shared() && !request.for_tenant()) lease.owner = auth::LeaseOwnerOf(permit);
    return lease;
  }

  // Returns false if it has ended the call.
  static bool Admit(GuardedCall& call, bool writes) {
    const auth::Permit& permit = call.permit();
    if (call.refused() || !permit.enforced()) return !call.refused();
    Status status = permit.CountRequest();
    if (status.ok()) status = permit.CheckCurrent();
    if (status.ok() && writes) status = auth::CheckMayChangeLeases(permit);
    return !call.Refuse(status);
  }

  LeaseCaller CallerOf(const grpc::CallbackServerContext& context, const GuardedCall& call) const {
    return auth::LeaseCallerOf(call.permit(),
                               DeadlineOf(context, *world_.clock, world_.default_timeout));
  }

  void EncodeReadableKeys(const std::vector<LeasedKey>& keys, const auth::Permit& permit,
                          v1::InspectLeaseResponse& response) const {
    const std::shared_ptr<const DirectoryImage> image = world_.node->DirectoryView();
    std::vector<std::pair<std::string_view, std::string_view>> readable;
    for (const LeasedKey& one : keys) {
      const KeyspaceDescriptor* const keyspace = image->Find(one.keyspace);
      if (keyspace != nullptr &&
          permit.rights().Keys(keyspace->name, auth::Permission::kRead).Contains(one.key)) {
        readable.emplace_back(keyspace->name, one.key);
      }
    }
    std::ranges::sort(readable);
    for (const auto& [keyspace, key] : readable) {
      v1::LeasedKey& out = *response.add_keys();
      out.set_keyspace(std::string(keyspace));
      out.set_key(std::string(key));
    }
  }

  const LeaseServiceWorld world_;
};

}  // namespace

std::unique_ptr<v1::Leases::CallbackService> MakeLeaseService(LeaseServiceWorld world) {
  return std::make_unique<LeaseService>(std::move(world));
}

}  // namespace flotilla
