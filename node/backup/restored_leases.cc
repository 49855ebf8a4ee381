#include "node/backup/restored_leases.h"

#include <utility>

#include "archive/run_merger.h"
#include "base/task_status.h"
#include "kv/format/command.h"
#include "kv/format/key_codec.h"
#include "node/lease/lease_values.h"
#include "shard/txn/retained_leases.h"
#include "shard/wire/lease_rows.h"

namespace flotilla {
namespace {

constexpr std::size_t kLeasesInstalledAtOnce = 256;
constexpr Duration kRestoredGrantTimeout = std::chrono::seconds(10);

}  // namespace

Task<Status> RestoredLeases::Load(std::vector<const archive::Run*> runs, Timestamp as_of) {
  std::set<std::string> seen;
  for (const std::vector<const archive::Run*>& pass : archive::DivideIntoPasses(runs)) {
    for (archive::RunMerger merger(operation_->store(), pass, as_of); !merger.done();) {
      CO_RETURN_IF_ERROR(co_await merger.Load());
      for (kv::BlockRow row; merger.Next(row);) {
        if (!seen.emplace(row.key).second || row.deleted || Add(row)) continue;
        co_return Error(Reason::kBackupDamaged, "the backup has a malformed lease");
      }
    }
  }
  co_return absl::OkStatus();
}

bool RestoredLeases::Add(const kv::BlockRow& row) {
  kv::KeyspaceId any = kv::kDefaultKeyspace;
  std::string key;
  if (!kv::DecodeKey(kv::KeyspaceStart(any).append(row.key), any, key) ||
      key.size() <= sizeof(LeaseId))
    return false;
  const LeaseId id(LoadOrdered64(&key[1]));
  if (key == LeaseRowKey(id, LeaseRow::kState)) {
    leases_[id].info = DecodeLeaseState(id, std::string(row.value));
    return leases_[id].info.has_value();
  }
  if (key.starts_with(LeaseSpansStart(id))) {
    const std::optional<LeaseSpan> span = ParseLeaseSpanKey(key);
    if (!span || span->start.size() < kv::kKeyspaceBytes) return false;
    leases_[id].keyspaces.insert(kv::KeyspaceOf(span->start));
  } else if (key < kLeaseRowsStart) {
    const std::optional<LeasedKey> target = ParseAttachmentKey(key);
    if (!target) return false;
    leases_[id].keyspaces.insert(target->keyspace);
    attachments_[row.timestamp][kv::EncodeKey(target->keyspace, target->key)] = id;
  }
  return true;
}

std::optional<LeaseId> RestoredLeases::LeaseOf(kv::KeyspaceId source,
                                               const kv::BlockRow& row) const {
  LeaseId id(row.metadata.lease);
  if (const auto keys = attachments_.find(row.timestamp); !id && keys != attachments_.end()) {
    const auto key = keys->second.find(kv::KeyspaceStart(source).append(row.key));
    if (key != keys->second.end()) id = key->second;
  }
  if (!id) return id;
  const auto lease = leases_.find(id);
  const bool lives =
      lease != leases_.end() && lease->second.info && lease->second.keyspaces.contains(source);
  return lives ? std::optional(id) : std::nullopt;
}

Task<Status> RestoredLeases::Install(Options options) {
  // A cluster that was rolled back may never have had a lease.
  options.grant = options.grant || cluster_->image()->FindKeyspace(kLeaseKeyspaceName) == nullptr;
  // One grant alone creates the keyspace.
  std::size_t width = 1;
  std::vector<Task<Status>> tasks;
  for (const auto& [id, lease] : leases_) {
    PlanInstall(lease, options, tasks);
    if (tasks.size() < width) continue;
    CO_RETURN_IF_ERROR(co_await RunConcurrently(std::exchange(tasks, {}), width));
    CO_RETURN_IF_ERROR(operation_->status());
    width = kLeasesInstalledAtOnce;
  }
  Status installed = co_await RunConcurrently(std::move(tasks), width);
  co_return installed;
}

void RestoredLeases::PlanInstall(const Lease& lease, const Options& options,
                                 std::vector<Task<Status>>& tasks) {
  if (!lease.info) return;
  const LeaseInfo& info = *lease.info;
  std::set<kv::KeyspaceId> sources = lease.keyspaces;
  for (const auto& [source, target] : options.keyspaces) {
    if (info.space && info.space == target.saved_space) sources.insert(source);
  }
  std::vector<kv::KeyspaceId> targets;
  for (const kv::KeyspaceId source : sources) {
    const auto found = options.keyspaces.find(source);
    if (found == options.keyspaces.end()) continue;
    const Target& target = found->second;
    if (target.space == target.saved_space) {
      targets.push_back(target.id);
      continue;
    }
    LeaseInfo copy{.id = target.Translate(info.id),
                   .ttl = info.ttl,
                   .space = target.space,
                   .account = target.space.mask};
    tasks.push_back(InstallOne(std::move(copy), {target.id}, /*grant=*/true));
  }
  if (!targets.empty() || (options.all && !info.space))
    tasks.push_back(InstallOne(info, std::move(targets), options.grant));
}

Task<Status> RestoredLeases::InstallOne(LeaseInfo lease, std::vector<kv::KeyspaceId> keyspaces,
                                        bool grant) {
  if (grant) CO_RETURN_IF_ERROR(co_await Grant(lease));
  const kv::KeyspaceId rows = cluster_->image()->FindKeyspace(kLeaseKeyspaceName)->id;
  for (const kv::KeyspaceId keyspace : keyspaces) {
    const std::string span =
        LeaseSpanKey(lease.id, {kv::KeyspaceStart(keyspace), kv::KeyspaceEnd(keyspace)});
    Bytes add(kv::EncodeCommand({.keyspace = rows, .ops = {{.key = span}}}));
    CO_RETURN_IF_ERROR(co_await Write(std::move(add)));
  }
  if (keyspaces.empty()) co_return absl::OkStatus();
  // If the lease has ended, a new ending row makes the monitors look at the new spans.
  Bytes end = EncodeEndingAgain(rows, lease.id);
  Status written = co_await Write(std::move(end));
  co_return written;
}

Task<Status> RestoredLeases::Grant(LeaseInfo lease) {
  const auto grant = [&](auto done) {
    service_->Grant(lease, cluster_->Now() + kRestoredGrantTimeout, std::move(done));
  };
  for (ClusterAccess::Retries retries = cluster_->BeginRetries();;) {
    const StatusOr<LeaseInfo> granted = co_await AwaitResult<LeaseInfo>(grant);
    if (granted.ok() || ReasonOf(granted.status()) == Reason::kConditionFailed)
      co_return absl::OkStatus();
    CO_RETURN_IF_ERROR(co_await cluster_->BackOff(operation_, granted.status(), &retries));
  }
}

Task<Status> RestoredLeases::Write(Bytes command) {
  for (ClusterAccess::Retries retries = cluster_->BeginRetries();;) {
    GatewayCall call = WriteCall{command};
    const GatewayAnswer answer = co_await cluster_->Ask(std::move(call));
    if (answer.status.ok() || ReasonOf(answer.status) == Reason::kConditionFailed)
      co_return absl::OkStatus();
    CO_RETURN_IF_ERROR(co_await cluster_->BackOff(operation_, answer.status, &retries));
  }
}

}  // namespace flotilla
