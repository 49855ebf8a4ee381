#include "tests/sim/loads/tenant_load.h"

#include <fmt/format.h>

#include <utility>

#include "node/auth/policy_edits.h"
#include "server/etcd/api/errors.h"

namespace flotilla::sim {
namespace {

constexpr ProcessId kTenantProcess = 953;
constexpr Duration kTenantPause = std::chrono::milliseconds(200);
constexpr std::array<const char*, 2> kLoadedTenants{"red", "blue"};
constexpr char kLimitedTenant[] = "small";
constexpr std::uint64_t kLimitedValueBytes = 1000;
// They reach the quota with their keys.
constexpr std::uint64_t kLimitedValues = 4;
constexpr std::int64_t kLeaseIdsOfEtcdLoad = 10;
// How long nodes may take to notice that a disk has room again.
constexpr Duration kRoomNoticedWithin = std::chrono::seconds(5);

}  // namespace

ChangeTenantCall NewTenantCall(KeyspaceSpec spec) {
  const auto change = [name = spec.name](auth::Policy& policy) {
    policy.set_enabled(true);
    return auth::CreateTenant(policy, name);
  };
  return {
      {[change](const DirectoryImage& image) { return auth::EditPolicy(image, change, {"key"}); }},
      CreateKeyspaceCall{std::move(spec)}};
}

TenantLoad::TenantLoad(EventLoop* loop, SimCluster* cluster, std::uint64_t seed)
    : loads_{EtcdLoad(loop, cluster, seed + 1, kLoadedTenants[0], 1),
             EtcdLoad(loop, cluster, seed + 2, kLoadedTenants[1], 2)},
      caller_(loop, cluster, kTenantProcess, seed) {}

void TenantLoad::End() {
  ended_ = true;
  for (EtcdLoad& load : loads_) load.End();
}

const std::string& TenantLoad::failure() const {
  for (const EtcdLoad& load : loads_) {
    if (!load.failure().empty()) return load.failure();
  }
  return caller_.failure();
}

std::string TenantLoad::Describe() const {
  return loads_[0].Describe() + loads_[1].Describe() +
         (caller_.idle() ? "" : "; last error of a tenant: " + last_error_);
}

Task<> TenantLoad::Run() {
  for (const char* const name : kLoadedTenants) co_await Create(EtcdLoad::SpecOf(name));
  KeyspaceSpec limited{.name = kLimitedTenant, .revision_origin = Timestamp()};
  limited.quota.bytes = kLimitedValues * kLimitedValueBytes;
  co_await Create(std::move(limited));
  for (EtcdLoad& load : loads_) load.Start();
  while (!ended_) {
    co_await CheckLeases();
    co_await CycleQuota();
  }
}

Task<> TenantLoad::Create(KeyspaceSpec spec) {
  for (;; co_await SleepFor(kTenantPause)) {
    const NodeCaller::Target target = co_await caller_.AnyNode();
    const Status created = co_await caller_.Call<Status>(
        target, [&](Node& node, MonoTime deadline, NodeCaller::Reply<Status> reply) {
          node.ChangeDirectory(NewTenantCall(spec), deadline,
                               [reply](const DirectoryAnswer& answer) { reply(answer.status); });
        });
    if (created.ok() || ReasonOf(created) == Reason::kRoleExists) co_return;
    last_error_ = MessageOf(created);
  }
}

template <class Response>
Task<StatusOr<Response>> TenantLoad::Invoke(std::string tenant, const char* path,
                                            const etcd::Message* request) {
  const NodeCaller::Target target = co_await caller_.AnyNode();
  StatusOr<Response> response =
      co_await InvokeEtcd<Response>(&caller_.cluster(), target.node, path, request, tenant);
  last_error_ = fmt::format("{} of {}: {}", path, tenant, response.status().ToString());
  co_return response;
}

Task<> TenantLoad::CheckLeases() {
  etcdserverpb::LeaseGrantRequest grant;
  grant.set_ttl(5);
  // Both ask for the first id, and only one for the second.
  const std::int64_t first = std::exchange(next_lease_, next_lease_ + 2);
  for (const auto& [tenant, id] :
       {std::pair(kLoadedTenants[0], first), std::pair(kLoadedTenants[1], first),
        std::pair(kLoadedTenants[caller_.random().Below(2)], first + 1)}) {
    grant.set_id(id);
    leases_[tenant].insert(id);
    const auto granted =
        co_await Invoke<etcdserverpb::LeaseGrantResponse>(tenant, "lease/grant", &grant);
    if (granted.status() == ErrorOf(etcd::Failure::kLeaseExists))
      caller_.Fail(fmt::format("tenant {} cannot have the new lease id {}", tenant, id));
  }
  const etcdserverpb::LeaseLeasesRequest all;
  for (const char* const tenant : kLoadedTenants) {
    const auto listed =
        co_await Invoke<etcdserverpb::LeaseLeasesResponse>(tenant, "lease/leases", &all);
    if (!listed.ok()) continue;
    for (const etcdserverpb::LeaseStatus& lease : listed->leases()) {
      if ((lease.id() <= 0 || lease.id() > kLeaseIdsOfEtcdLoad) &&
          !leases_[tenant].contains(lease.id()))
        caller_.Fail(fmt::format("tenant {} lists the foreign lease {}", tenant, lease.id()));
    }
  }
}

Task<Status> TenantLoad::PutForQuota(std::uint64_t key) {
  co_await SleepFor(kTenantPause);
  etcdserverpb::PutRequest put;
  put.set_key(std::to_string(key));
  put.set_value(std::string(kLimitedValueBytes, 'v'));
  const auto response = co_await Invoke<etcdserverpb::PutResponse>(kLimitedTenant, "kv/put", &put);
  co_return response.status();
}

// etcd's API has one error for a quota and for a full disk.
bool TenantLoad::IsRefusedByQuota(const Status& status, MonoTime sent) {
  return status == ErrorOf(etcd::Failure::kNoSpace) &&
         caller_.cluster().HasHadRoomSince(sent - kRoomNoticedWithin);
}

// A node may report the previous cycle's refusal for a while, so only the first has a lower bound.
Task<> TenantLoad::CycleQuota() {
  for (std::uint64_t key = 0;; ++key) {
    const MonoTime sent = caller_.now();
    const Status put = co_await PutForQuota(key % (2 * kLimitedValues));
    if (put != ErrorOf(etcd::Failure::kNoSpace)) continue;
    if (quota_cycles_ == 0 && key < kLimitedValues && IsRefusedByQuota(put, sent))
      caller_.Fail(fmt::format("a tenant is refused after {} of {} puts", key, kLimitedValues));
    break;
  }
  etcdserverpb::DeleteRangeRequest removal;
  removal.set_key("0");
  removal.set_range_end(":");
  for (bool writes = false; !writes;) {
    const MonoTime sent = caller_.now();
    const auto deleted = co_await Invoke<etcdserverpb::DeleteRangeResponse>(
        kLimitedTenant, "kv/deleterange", &removal);
    if (IsRefusedByQuota(deleted.status(), sent))
      caller_.Fail("a tenant at its quota cannot delete");
    const Status put = co_await PutForQuota(0);
    writes = put.ok();
  }
  ++quota_cycles_;
}

}  // namespace flotilla::sim
