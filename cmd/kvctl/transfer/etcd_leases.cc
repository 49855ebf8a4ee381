#include "cmd/kvctl/transfer/etcd_leases.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "client/internal/transport/grpc_world.h"
#include "cmd/kvctl/transfer/in_parallel.h"
#include "flotilla/v1/lease.pb.h"
#include "shard/api/leases.h"

namespace flotilla::kvctl {
namespace {

constexpr std::chrono::seconds kStandInTtl(60);
constexpr Duration kRenewerInterval = std::chrono::milliseconds(100);
constexpr int kCopyRenewalsPerTtl = 3;
constexpr int kCopyRenewalsPerCall = 1'000;

}  // namespace

EtcdLeases::EtcdLeases(EtcdData& source, client::Leases& destination,
                       const client::ClientOptions& options, LeaseSpace space, bool replace)
    : source_(source),
      destination_(destination),
      endpoints_(options, std::make_shared<client::GrpcWorld>(options),
                 client::EndpointRotation::Nodes::kMembers),
      space_(space),
      replace_(replace),
      renewer_({.name = "renewer", .threads_at_first = 1, .threads_max = 1}) {
  renewer_.Add([this] {
    while (client::PauseUntil(client::MonotonicNow() + kRenewerInterval, stopping_.get_token())) {
      RenewDue(client::MonotonicNow()).IgnoreError();  // Failed renewals stay due.
    }
  });
}

EtcdLeases::~EtcdLeases() {
  stopping_.request_stop();
  renewer_.Stop();
}

Status EtcdLeases::Synchronize() {
  lost_id_ = 0;
  ASSIGN_OR_RETURN(const Ids ids, source_.LeaseIds());
  return InParallel(ids.size(), [&](std::size_t i) { return Copy(ids[i]); });
}

Status EtcdLeases::CopyMissing(Ids ids) {
  std::erase_if(ids, [this](std::int64_t id) { return id == 0 || HasCopy(id); });
  std::sort(ids.begin(), ids.end());
  ids.erase(std::unique(ids.begin(), ids.end()), ids.end());
  return InParallel(ids.size(), [&](std::size_t i) { return Copy(ids[i]); });
}

StatusOr<EtcdLeases::Ids> EtcdLeases::Poll() {
  ASSIGN_OR_RETURN(const Ids listed, source_.LeaseIds());
  RETURN_IF_ERROR(CopyMissing(listed));
  Ids unlisted;
  const MutexLock lock(mutex_);
  for (const auto& [id, renewal] : copies_) {
    if (!std::binary_search(listed.begin(), listed.end(), id)) unlisted.push_back(id);
  }
  return unlisted;
}

Status EtcdLeases::RevokeEnded(const Ids& ids) {
  return InParallel(ids.size(), [&](std::size_t i) -> Status {
    // A member's list may be stale, whereas etcd's leader serves this request.
    ASSIGN_OR_RETURN(const auto ttl, source_.GrantedTtl(ids[i]));
    return ttl.count() > 0 ? absl::OkStatus() : Revoke(ids[i]);
  });
}

Status EtcdLeases::Copy(std::int64_t id) {
  ASSIGN_OR_RETURN(const auto granted, source_.GrantedTtl(id));
  const bool ended = granted.count() <= 0;
  const auto longest = std::chrono::floor<std::chrono::seconds>(kLeaseTtlMax);
  const auto ttl = ended ? kStandInTtl : std::min(granted, longest);
  const auto present = destination_.Inspect(IdOfCopy(id));
  if (ReasonOf(present.status()) == Reason::kLeaseNotFound) return Grant(id, ttl);
  RETURN_IF_ERROR(present.status());
  if (present->owner.empty() && (ended || present->ttl == ttl)) {
    const MutexLock lock(mutex_);
    copies_.try_emplace(id, Renewal{.interval = present->ttl / kCopyRenewalsPerTtl});
    return absl::OkStatus();
  }

  ASSIGN_OR_RETURN(const auto other, destination_.Inspect(present->id, /*with_keys=*/true));
  const bool used_elsewhere = std::ranges::any_of(other.keys, [this](const client::LeasedKey& key) {
    return key.keyspace != endpoints_.options().keyspace;
  });
  if (used_elsewhere || !(replace_ || HasCopy(id))) {
    return Error(Reason::kConditionFailed,
                 fmt::format("the id of etcd's lease {0:x} belongs to a different lease in this "
                             "cluster: see `kvctl lease show {0}`, and revoke it",
                             other.id));
  }
  RETURN_IF_ERROR(Revoke(id));
  return Grant(id, ttl);
}

Status EtcdLeases::Grant(std::int64_t id, std::chrono::seconds ttl) {
  v1::GrantLeaseRequest request;
  request.set_lease_id(IdOfCopy(id));
  request.mutable_ttl()->set_seconds(ttl.count());
  request.set_shared(true);
  request.set_keyspace(endpoints_.options().keyspace);
  request.set_for_tenant(static_cast<bool>(space_));
  v1::GrantLeaseResponse response;
  const MonoTime sent = client::MonotonicNow();
  const Status status =
      endpoints_.Call(endpoints_.DefaultPlan(), {"/flotilla.v1.Leases/Grant", &request, &response});
  if (ReasonOf(status) == Reason::kConditionFailed) {
    // An attempt whose response was lost has granted it, or an earlier copy is still ending.
    return Error(Reason::kNotReady,
                 fmt::format("granting lease {:x}: {}", request.lease_id(), MessageOf(status)));
  }
  RETURN_IF_ERROR(status);
  const Duration interval = Duration(ttl) / kCopyRenewalsPerTtl;
  const MutexLock lock(mutex_);
  copies_[id] = {.interval = interval, .due = sent + interval};
  return absl::OkStatus();
}

Status EtcdLeases::Revoke(std::int64_t id) {
  {
    const MutexLock lock(mutex_);
    copies_.erase(id);
  }
  const Status status = destination_.Revoke(IdOfCopy(id));
  return ReasonOf(status) == Reason::kLeaseNotFound ? absl::OkStatus() : status;
}

Status EtcdLeases::RenewDue(MonoTime due_by) {
  std::vector<v1::KeepAliveRequest> requests;
  {
    const MutexLock lock(mutex_);
    for (int count = 0; const auto& [id, renewal] : copies_) {
      if (renewal.due > due_by) continue;
      if (count++ % kCopyRenewalsPerCall == 0) requests.emplace_back();
      requests.back().add_lease_ids(IdOfCopy(id));
    }
  }
  for (const v1::KeepAliveRequest& request : requests) {
    client::EndpointRotation::Plan plan = endpoints_.DefaultPlan();
    plan.stop = stopping_.get_token();
    v1::KeepAliveResponse response;
    const MonoTime sent = client::MonotonicNow();
    RETURN_IF_ERROR(endpoints_.Call(plan, {"/flotilla.v1.Leases/KeepAlive", &request, &response}));
    const MutexLock lock(mutex_);
    for (int i = 0; i < std::min(request.lease_ids_size(), response.ttl_ms_size()); ++i) {
      const auto copy = copies_.find(space_.FromStored(LeaseId(request.lease_ids(i))));
      if (copy == copies_.end()) continue;
      copy->second.due = sent + copy->second.interval;
      if (response.ttl_ms(i) != 0) continue;
      lost_id_ = request.lease_ids(i);
      copies_.erase(copy);
    }
  }
  return absl::OkStatus();
}

Status EtcdLeases::CheckAlive() const {
  const std::uint64_t id = lost_id_;
  if (id == 0) return absl::OkStatus();
  return Error(Reason::kLeaseNotFound, fmt::format("the copy of lease {:x} has ended early", id));
}

StatusOr<std::map<std::string, std::int64_t>> EtcdLeases::ReadAttachments() {
  Mutex mutex;
  std::map<std::string, std::int64_t> attachments;
  v1::ListLeasesRequest request;
  if (space_) request.set_tenant(endpoints_.options().keyspace);
  do {
    v1::ListLeasesResponse page;
    RETURN_IF_ERROR(
        endpoints_.Call(endpoints_.DefaultPlan(), {"/flotilla.v1.Leases/List", &request, &page}));
    request.set_after(page.next_after());
    RETURN_IF_ERROR(
        InParallel(static_cast<std::size_t>(page.leases_size()), [&](std::size_t i) -> Status {
          auto lease =
              destination_.Inspect(page.leases(static_cast<int>(i)).lease_id(), /*with_keys=*/true);
          if (ReasonOf(lease.status()) == Reason::kLeaseNotFound) return absl::OkStatus();
          if (!lease.ok()) return lease.status();
          const MutexLock lock(mutex);
          for (client::LeasedKey& key : lease->keys) {
            if (key.keyspace != endpoints_.options().keyspace) continue;
            attachments[std::move(key.key)] = space_.FromStored(LeaseId(lease->id));
          }
          return absl::OkStatus();
        }));
  } while (request.after() != 0);
  return attachments;
}

bool EtcdLeases::HasCopy(std::int64_t id) const {
  const MutexLock lock(mutex_);
  return copies_.contains(id);
}

std::size_t EtcdLeases::size() const {
  const MutexLock lock(mutex_);
  return copies_.size();
}

}  // namespace flotilla::kvctl
