#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "base/coding.h"
#include "base/crc32c.h"
#include "server/etcd/api/alarms.h"
#include "server/etcd/api/members.h"
#include "server/etcd/api/methods.h"
#include "server/etcd/api/range.h"
#include "server/etcd/api/stored_size.h"

namespace flotilla::etcd {
namespace {

// The node vacuums one shard at a time. Queued shards overlap the wait for their leaders.
constexpr std::size_t kQueuedVacuums = 16;
// For one shard, including its time in the queue.
constexpr Duration kDefragmentTimeMax = std::chrono::hours(kQueuedVacuums);
constexpr Duration kVacuumBusyPause = std::chrono::milliseconds(200);
constexpr std::size_t kConcurrentTransfers = 16;

std::vector<GroupId> LocalShardsOf(const Context& context) {
  const Backend& backend = context.backend();
  const std::shared_ptr<const DirectoryImage> image = backend.client().image();
  std::vector<GroupId> groups;
  for (const auto& [group, shard] : image->shards()) {
    if (shard.keyspace == context.keyspace.id && shard.Has(backend.node().gateway().self()))
      groups.push_back(group);
  }
  return groups;
}

Task<Status> VacuumShard(Context* context, GroupId group) {
  const Backend& backend = context->backend();
  const MonoTime deadline = backend.client().Now() + kDefragmentTimeMax;
  for (;;) {
    CO_RETURN_IF_ERROR(context->call->aborted());
    const StatusOr<VacuumReport> report = co_await AwaitResult<VacuumReport>(
        [&](auto done) { backend.node().RunVacuum(group, deadline, std::move(done)); });
    const Reason reason = ReasonOf(report.status());
    // The replica may have moved away.
    if (report.ok() || reason == Reason::kGroupNotFound) co_return absl::OkStatus();
    if (reason != Reason::kOverloaded || backend.client().Now() >= deadline)
      co_return report.status();
    CO_RETURN_IF_ERROR(co_await context->Pause(kVacuumBusyPause));
  }
}

// The checksum of the keys at one timestamp, as this node's replicas have them.
Task<StatusOr<std::uint32_t>> HashKeys(Context* context, Timestamp at) {
  const Snapshot snapshot = Snapshot::OfPast(context, at);
  std::uint32_t hash = 0;
  for (Snapshot::Cursor cursor = Span(); cursor;) {
    CO_ASSIGN_OR_RETURN(const auto rows, co_await snapshot.Next(&cursor, /*keys_only=*/false));
    for (const kv::ScanRow& row : rows) {
      std::string head;
      AppendPrefixed(head, row.key);
      for (const std::uint64_t number :
           {row.version.value(), row.metadata.created.value(), row.metadata.updates,
            static_cast<std::uint64_t>(
                context->keyspace.leases.FromStored(LeaseId(row.metadata.lease))),
            std::uint64_t{row.value.size()}}) {
        AppendFixed64(head, number);
      }
      hash = ExtendCrc32c(ExtendCrc32c(hash, head), row.value);
    }
    context->ReleaseResponses();
    CO_RETURN_IF_ERROR(context->call->aborted());
  }
  co_return hash;
}

Task<Status> Transfer(const Backend* backend, GroupId group, NodeId target) {
  const StatusOr<NodeId> leader = co_await AwaitResult<NodeId>([&](auto done) {
    backend->node().TransferLeadership(group, target, backend->Deadline(), std::move(done));
  });
  co_return leader.status();
}

}  // namespace

// The leader and the indexes are the directory's. The size is that of this node's replicas.
Task<Status> MemberStatus(Context* context, pb::StatusRequest* /*request*/,
                          pb::StatusResponse* response) {
  Backend& backend = context->backend();
  // Info() measures all replicas, and each node may have thousands of other tenants'.
  NodeInfo info;
  if (context->tenant == nullptr)
    info =
        co_await AwaitCallback<NodeInfo>([&](auto done) { backend.node().Info(std::move(done)); });
  const Timestamp now = co_await backend.PresentIfQuick();
  context->FillHeader(now, *response);
  response->set_version(backend.settings().version);
  response->set_storageversion(backend.settings().cluster_version());
  response->set_raftterm(response->header().raft_term());
  const std::shared_ptr<const DirectoryImage> image = backend.client().image();
  response->set_islearner(IsLearner(*image, backend.node().gateway().self()));
  for (const GroupInfo& group : info.groups) {
    if (group.group != kDirectoryGroup) continue;
    response->set_leader(MemberIdOf(*image, group.core.leader));
    response->set_raftindex(group.core.commit.value());
    response->set_raftappliedindex(group.applied.value());
  }
  StoredSize size = StoredSizeOf(info, *image, context->keyspace.id);
  if (context->tenant != nullptr) {
    // The directory's indexes would count the changes of other tenants.
    response->set_leader(MemberIdOf(*image, backend.node().inspector().DirectoryLeader()));
    response->set_raftindex(static_cast<std::uint64_t>(response->header().revision()));
    response->set_raftappliedindex(response->raftindex());
    size = StoredSizeOf(backend.node().inspector(), *image, context->keyspace.id);
  }
  if (const KeyspaceDescriptor* const keyspace = image->Find(context->keyspace.id))
    response->set_dbsizequota(static_cast<std::int64_t>(keyspace->quota.bytes));
  response->set_dbsize(size.total);
  response->set_dbsizeinuse(size.in_use);
  if (response->leader() == 0)
    response->add_errors(std::string(MessageOf(ErrorOf(Failure::kNoLeader))));
  for (const pb::AlarmMember& alarm :
       AlarmsOf(backend.node(), context->keyspace_name(), context->tenant != nullptr,
                /*whole_cluster=*/true)) {
    response->add_errors(
        fmt::format("memberID:{} alarm:{} ", alarm.memberid(), pb::AlarmType_Name(alarm.alarm())));
  }
  co_return absl::OkStatus();
}

// Vacuums this node's replicas, which go on serving meanwhile.
Task<Status> Defragment(Context* context, pb::DefragmentRequest* request,
                        pb::DefragmentResponse* /*response*/) {
  CO_RETURN_IF_ERROR(context->CheckOwner("defragment, which needs the role root"));
  context->AuditChange(*request, absl::OkStatus());
  // The node vacuums for one caller after the other, so a tenant queues one shard at a time.
  std::optional<MemoryQueue::Claim> turn;
  if (context->tenant != nullptr) {
    turn.emplace(context->tenant->TurnsFor(Work::kVacuum), context->call);
    CO_RETURN_IF_ERROR(co_await context->AwaitTurn(&*turn, 1, MonoTime::max()));
  }
  std::vector<Task<Status>> runs;
  for (const GroupId group : LocalShardsOf(*context)) runs.push_back(VacuumShard(context, group));
  const std::size_t at_once = turn ? 1 : kQueuedVacuums;
  co_return co_await RunConcurrently(std::move(runs), at_once);
}

Task<Status> HashKV(Context* context, pb::HashKVRequest* request, pb::HashKVResponse* response) {
  CO_RETURN_IF_ERROR(context->CheckOwner("compute hashes, which needs the role root"));
  CO_ASSIGN_OR_RETURN(const Timestamp now, co_await context->backend().Present());
  const std::int64_t revision =
      request->revision() > 0 ? request->revision() : context->RevisionOf(now);
  CO_ASSIGN_OR_RETURN(const Timestamp at, co_await CheckRevision(context, now, revision));
  CO_ASSIGN_OR_RETURN(const std::uint32_t hash, co_await HashKeys(context, at));
  context->FillHeader(now, *response);
  response->set_hash(hash);
  response->set_hash_revision(revision);
  response->set_compact_revision(context->keyspace.compacted == 0 ? -1
                                                                  : context->keyspace.compacted);
  co_return absl::OkStatus();
}

Task<Status> Hash(Context* context, pb::HashRequest* /*request*/, pb::HashResponse* response) {
  pb::HashKVRequest present;
  pb::HashKVResponse hashed;
  CO_RETURN_IF_ERROR(co_await HashKV(context, &present, &hashed));
  response->mutable_header()->Swap(hashed.mutable_header());
  response->set_hash(hashed.hash());
  co_return absl::OkStatus();
}

// Passes on the directory, and the keyspace's shards that this node leads.
Task<Status> MoveLeader(Context* context, pb::MoveLeaderRequest* request,
                        pb::MoveLeaderResponse* response) {
  CO_RETURN_IF_ERROR(context->CheckAdministrator("move the leader, which needs the role root"));
  const Backend& backend = context->backend();
  if (!backend.node().Leads(kDirectoryGroup)) co_return ErrorOf(Failure::kNotLeader);
  const std::shared_ptr<const DirectoryImage> image = backend.client().image();
  const NodeId target = NodeOfMember(*image, request->targetid());
  if (!target || IsLearner(*image, target)) co_return ErrorOf(Failure::kBadTransferee);
  context->FillHeader(backend.known(), *response);
  if (target == backend.node().gateway().self()) co_return absl::OkStatus();
  const Status moved = co_await Transfer(&backend, kDirectoryGroup, target);
  context->AuditChange(*request, moved);
  CO_RETURN_IF_ERROR(moved);
  std::vector<Task<Status>> transfers;
  for (const GroupId group : LocalShardsOf(*context)) {
    const ShardDescriptor* const shard = image->Find(group);
    if (shard == nullptr || !backend.node().Leads(group)) continue;
    transfers.push_back(
        Transfer(&backend, group, shard->voters.contains(target) ? target : NodeId()));
  }
  // A shard may have no other voter yet.
  const Status transferred = co_await RunConcurrently(std::move(transfers), kConcurrentTransfers);
  transferred.IgnoreError();
  co_return absl::OkStatus();
}

}  // namespace flotilla::etcd
