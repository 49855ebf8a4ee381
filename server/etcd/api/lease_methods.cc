#include <algorithm>
#include <chrono>
#include <utility>
#include <vector>

#include "base/planted.h"
#include "server/auth/lease_access.h"
#include "server/etcd/api/methods.h"
#include "shard/directory/tenancy.h"

namespace flotilla::etcd {
namespace {

using std::chrono::seconds;

// etcd raises a shorter TTL, and refuses a longer one.
constexpr std::int64_t kEtcdTtlSecondsMin = 2;
constexpr std::int64_t kEtcdTtlSecondsMax = 9'000'000'000;
// Of one batch, which other tenants' renewals may have to wait for.
constexpr std::size_t kTenantRenewalsMax = 512;

bool HasEtcdRules(const Context& context) {
  return context.shared->access != nullptr && context.shared->access->options().etcd_rules;
}

LeaseCaller LeaseCallerOf(const Context& context) {
  LeaseCaller caller = auth::LeaseCallerOf(context.permit, context.backend().Deadline());
  if (HasEtcdRules(context)) caller.owner.reset();
  // A tenant's users share its leases, and may write all its keys.
  if (context.tenant != nullptr) caller = {.deadline = caller.deadline};
  caller.space = context.keyspace.leases;
  if (context.tenant != nullptr && Planted(Plant::kTenantSeesAllLeases)) caller.space.reset();
  return caller;
}

LeaseInfo NewLeaseOf(const Context& context) {
  const std::shared_ptr<const DirectoryImage> image = context.backend().client().image();
  const KeyspaceDescriptor* const keyspace = image->Find(context.keyspace.id);
  LeaseInfo lease = keyspace != nullptr ? LeaseFor(*keyspace) : LeaseInfo();
  lease.space = context.keyspace.leases;
  if (lease.space) lease.account = lease.space.mask;
  if (context.tenant == nullptr) lease.owner = auth::LeaseOwnerOf(context.permit);
  return lease;
}

// The write has taken effect, so it must not fail for want of a timestamp.
Task<Timestamp> PresentOrKnown(Backend* backend) {
  const StatusOr<Timestamp> now = co_await backend->Present();
  co_return now.value_or(backend->known());
}

// For the calls that wait for no disk. Its revision is not a compacted one.
Task<Timestamp> RecentOf(const Context* context) {
  Timestamp now = co_await context->backend().Recent();
  if (context->keyspace.revisions.Of(now) <=
      std::max<std::int64_t>(context->keyspace.compacted, 1)) {
    now = co_await PresentOrKnown(&context->backend());
  }
  co_return now;
}

// Renewals in flight. Their result comes on any thread.
struct RenewalBatch {
  std::vector<LeaseId> ids;
  StatusOr<std::vector<Duration>> ttls;
  std::atomic<bool> done{false};
  // Only for a tenant. It ends with the renewals, however slowly the client reads their results.
  std::optional<MemoryQueue::Claim> turn;
};

Task<StatusOr<std::shared_ptr<RenewalBatch>>> StartRenewals(const Context* context,
                                                            std::vector<LeaseId> ids) {
  const auto batch = std::make_shared<RenewalBatch>();
  batch->ids = ids;
  if (context->tenant != nullptr) {
    batch->turn.emplace(context->tenant->TurnsFor(Work::kRenewal), context->call);
    CO_RETURN_IF_ERROR(co_await context->AwaitTurn(&*batch->turn, ids.size(), MonoTime::max()));
  }
  context->backend().node().leases().KeepAlive(
      std::move(ids), LeaseCallerOf(*context),
      [batch, call = context->call](StatusOr<std::vector<Duration>> ttls) {
        batch->ttls = std::move(ttls);
        batch->turn.reset();
        batch->done = true;
        call->Wake();
      });
  co_return batch;
}

Task<Status> SendRenewals(Context* context, std::shared_ptr<RenewalBatch> batch) {
  CO_RETURN_IF_ERROR(batch->ttls.status());
  const Timestamp now = co_await RecentOf(context);
  pb::LeaseKeepAliveResponse response;
  context->FillHeader(now, response);
  for (std::size_t i = 0; i < batch->ids.size(); ++i) {
    response.set_id(context->keyspace.leases.FromStored(batch->ids[i]));
    response.set_ttl((*batch->ttls)[i] / seconds(1));
    CO_RETURN_IF_ERROR(co_await context->call->Send(&response));
  }
  co_return absl::OkStatus();
}

}  // namespace

bool ChecksLeaseKeys(const Context& context) {
  return HasEtcdRules(context) && !context.permit.rights().admin();
}

Task<Status> CheckLeaseKeys(const Context* context, std::int64_t id, auth::Permission permission) {
  const Backend& backend = context->backend();
  const auth::KeySet& allowed = context->permit.rights().Keys(context->keyspace_name(), permission);
  if (allowed.whole()) co_return absl::OkStatus();
  // The owner's requests need not list the keys.
  for (const bool with_keys : {false, true}) {
    const StatusOr<LeaseInfo> lease = co_await AwaitResult<LeaseInfo>([&](auto done) {
      backend.node().leases().Inspect(context->keyspace.leases.ToStored(id), with_keys,
                                      {.deadline = backend.Deadline()}, std::move(done));
    });
    if (ReasonOf(lease.status()) == Reason::kLeaseNotFound) break;
    CO_RETURN_IF_ERROR(lease.status());
    if (lease->owner == auth::LeaseOwnerOf(context->permit)) break;
    for (const LeasedKey& one : lease->keys) {
      if (one.keyspace != context->keyspace.id || !allowed.Contains(one.key))
        co_return context->permit.Deny("use this lease, which needs permission on all its keys");
    }
  }
  co_return absl::OkStatus();
}

Task<Status> LeaseGrant(Context* context, pb::LeaseGrantRequest* request,
                        pb::LeaseGrantResponse* response) {
  CO_RETURN_IF_ERROR(auth::CheckMayChangeLeases(context->permit));
  if (request->ttl() > kEtcdTtlSecondsMax) co_return ErrorOf(Failure::kLeaseTtlTooLarge);
  Backend& backend = context->backend();
  if (context->IsOutOfSpace()) co_return ErrorOf(Failure::kNoSpace);
  const seconds ttl(
      std::clamp<std::int64_t>(request->ttl(), kEtcdTtlSecondsMin, kLeaseTtlMax / seconds(1)));
  LeaseInfo wanted = NewLeaseOf(*context);
  wanted.id = wanted.space.ToStored(request->id());
  wanted.ttl = ttl;
  const StatusOr<LeaseInfo> lease = co_await AwaitResult<LeaseInfo>([&](auto done) {
    backend.node().leases().Grant(std::move(wanted), backend.Deadline(), std::move(done));
  });
  if (ReasonOf(lease.status()) == Reason::kConditionFailed)
    co_return ErrorOf(Failure::kLeaseExists);
  CO_RETURN_IF_ERROR(lease.status());
  const Timestamp now = co_await PresentOrKnown(&backend);
  context->FillHeader(now, *response);
  response->set_id(lease->space.FromStored(lease->id));
  response->set_ttl(ttl.count());
  co_return absl::OkStatus();
}

Task<Status> LeaseRevoke(Context* context, pb::LeaseRevokeRequest* request,
                         pb::LeaseRevokeResponse* response) {
  CO_RETURN_IF_ERROR(auth::CheckMayChangeLeases(context->permit));
  Backend& backend = context->backend();
  const auto revoke = [&](auto done) {
    backend.node().leases().Revoke(context->keyspace.leases.ToStored(request->id()),
                                   LeaseCallerOf(*context), std::move(done));
  };
  CO_RETURN_IF_ERROR(co_await AwaitCallback<Status>(revoke));
  const Timestamp now = co_await PresentOrKnown(&backend);
  context->FillHeader(now, *response);
  co_return absl::OkStatus();
}

// The renewals that arrive during one batch form the next.
Task<Status> LeaseKeepAlive(Context* context) {
  Call& call = *context->call;
  const LeaseSpace leases = context->keyspace.leases;
  std::vector<LeaseId> queued;
  std::shared_ptr<RenewalBatch> batch;
  for (;;) {
    if (batch != nullptr && batch->done) {
      CO_RETURN_IF_ERROR(co_await SendRenewals(context, std::exchange(batch, nullptr)));
    }
    while (queued.size() < (context->tenant != nullptr ? kTenantRenewalsMax : kLeasesPerCallMax)) {
      const std::unique_ptr<Message> request = call.TakeRequest();
      if (request == nullptr) break;
      queued.push_back(leases.ToStored(static_cast<pb::LeaseKeepAliveRequest&>(*request).id()));
    }
    if (batch == nullptr && !queued.empty()) {
      CO_RETURN_IF_ERROR(co_await context->AwaitPermit());
      // A tenant that was dropped and created again has other leases.
      if (const auto now = context->backend().FindKeyspace(context->keyspace_name());
          now && now->leases != leases) {
        co_return ErrorOf(Failure::kTimedOut);
      }
      CO_RETURN_IF_ERROR(context->permit.CountRequest());
      CO_RETURN_IF_ERROR(auth::CheckMayChangeLeases(context->permit));
      for (std::size_t i = 0; ChecksLeaseKeys(*context) && i < queued.size(); ++i) {
        const std::int64_t id = leases.FromStored(queued[i]);
        CO_RETURN_IF_ERROR(co_await CheckLeaseKeys(context, id, auth::Permission::kWrite));
      }
      CO_ASSIGN_OR_RETURN(batch, co_await StartRenewals(context, std::exchange(queued, {})));
    }
    if (batch == nullptr && call.requests_ended()) co_return absl::OkStatus();
    CO_RETURN_IF_ERROR(co_await call.Wait());
  }
}

Task<Status> LeaseTimeToLive(Context* context, pb::LeaseTimeToLiveRequest* request,
                             pb::LeaseTimeToLiveResponse* response) {
  Backend& backend = context->backend();
  if (request->keys() && ChecksLeaseKeys(*context))
    CO_RETURN_IF_ERROR(co_await CheckLeaseKeys(context, request->id(), auth::Permission::kRead));
  const Timestamp now = co_await RecentOf(context);
  const StatusOr<LeaseInfo> lease = co_await AwaitResult<LeaseInfo>([&](auto done) {
    backend.node().leases().Inspect(context->keyspace.leases.ToStored(request->id()),
                                    request->keys(), LeaseCallerOf(*context), std::move(done));
  });
  context->FillHeader(now, *response);
  response->set_id(request->id());
  response->set_ttl(-1);
  if (ReasonOf(lease.status()) == Reason::kLeaseNotFound) co_return absl::OkStatus();
  CO_RETURN_IF_ERROR(lease.status());
  response->set_ttl(lease->remaining / seconds(1));
  response->set_grantedttl(lease->ttl / seconds(1));
  const auth::KeySet& readable =
      context->permit.rights().Keys(context->keyspace_name(), auth::Permission::kRead);
  for (const LeasedKey& one : lease->keys) {
    if (one.keyspace == context->keyspace.id && readable.Contains(one.key))
      response->add_keys(one.key);
  }
  co_return absl::OkStatus();
}

Task<Status> LeaseLeases(Context* context, pb::LeaseLeasesRequest* /*request*/,
                         pb::LeaseLeasesResponse* response) {
  Backend& backend = context->backend();
  const Timestamp now = co_await RecentOf(context);
  context->FillHeader(now, *response);
  LeaseId after;
  const auto list = [&](auto done) {
    backend.node().leases().List(after, kLeasesPerCallMax, LeaseCallerOf(*context),
                                 std::move(done));
  };
  for (;;) {
    CO_ASSIGN_OR_RETURN(const LeasePage page, co_await AwaitResult<LeasePage>(list));
    for (const LeaseInfo& lease : page.leases) {
      const std::int64_t id = context->keyspace.leases.FromStored(lease.id);
      if (ChecksLeaseKeys(*context))
        CO_RETURN_IF_ERROR(co_await CheckLeaseKeys(context, id, auth::Permission::kRead));
      response->add_leases()->set_id(id);
    }
    after = page.next_after;
    if (!after) co_return absl::OkStatus();
  }
}

}  // namespace flotilla::etcd
