#include "node/lease/lock_queues.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>

#include "base/planted.h"
#include "shard/request/answers.h"
#include "shard/wire/lease_rows.h"

namespace flotilla {
namespace {

constexpr Duration kLockStepTimeout = std::chrono::seconds(10);
// A waiter also looks at the queue this often, for a key that has outlived its lease.
constexpr Duration kLockRecheckEvery = std::chrono::seconds(30);
constexpr std::size_t kDescribedContendersMax = 501;

Status CheckLockName(const LockName& lock) {
  if (!lock.name.empty() && lock.name.size() <= kLockNameBytesMax) return absl::OkStatus();
  return Error(Reason::kBadRequest,
               fmt::format("a lock's name must have 1 to {} bytes", kLockNameBytesMax));
}

Status CheckContender(const LockName& lock, LeaseId lease) {
  RETURN_IF_ERROR(CheckLockName(lock));
  if (lease) return absl::OkStatus();
  return Error(Reason::kBadRequest, "a lock needs a lease: grant one first");
}

WriteCall LockWrite(kv::KeyspaceId keyspace, const kv::WriteOp& op) {
  return {.command = Bytes(kv::EncodeCommand({.keyspace = keyspace, .ops = {op}}))};
}

// Whether the key's version shows that it is attached to the lease in its name, in either spelling.
bool NamesItsLease(const LockName& lock, const kv::ScanRow& row) {
  const std::uint64_t lease = row.metadata.lease;
  return lease != 0 &&
         (row.key == ContenderKey(lock.name, LeaseId(lease)) ||
          row.key == fmt::format("{}/{:x}", lock.name, static_cast<std::int64_t>(lease)));
}

}  // namespace

MonoTime LockQueues::StepDeadline() const { return world_.client->Now() + kLockStepTimeout; }

Task<StatusOr<AcquireResult>> LockQueues::Acquire(AcquireRequest request,
                                                  std::shared_ptr<Wait> wait) {
  const MonoTime now = world_.client->Now();
  const MonoTime until =
      request.wait < MonoTime::max() - now ? now + request.wait : MonoTime::max();
  const bool queued = !request.queued_key.empty();
  if (!queued) {
    const Status entered = co_await Enqueue(request);
    if (!entered.ok()) co_return entered;
  }
  StatusOr<AcquireResult> result = co_await AwaitTurn(std::move(request), until, std::move(wait));
  if (!result.ok() && !queued) co_return ErrorAfterEffect(result.status());
  co_return result;
}

Task<StatusOr<AcquireResult>> LockQueues::AwaitTurn(AcquireRequest request, MonoTime until,
                                                    std::shared_ptr<Wait> wait) {
  const kv::KeyspaceId keyspace = request.lock.keyspace;
  const bool queued = !request.queued_key.empty();
  const std::string key =
      queued ? request.queued_key : ContenderKey(request.lock.name, request.lease);
  Status status;
  while (status.ok() && !wait->cancelled.load()) {
    StatusOr<Queue> queue =
        co_await ReadQueue(request.lock, /*all_keys=*/queued, Timestamp(), StepDeadline());
    if (!queue.ok()) co_return queue.status();
    const auto own = std::ranges::find(queue->keys, key, &Queued::key);
    if (own == queue->keys.end() || own == queue->keys.begin()) {
      StatusOr<AcquireResult> result =
          co_await Conclude(std::move(request), key, *std::move(queue));
      co_return result;
    }
    const Queued before = *std::prev(own);
    StatusOr<LeaseStore::Phase> phase = LeaseStore::Phase::kLive;
    if (before.contender.lease) {
      phase = co_await world_.store->PhaseOf(before.contender.lease, StepDeadline());
    }
    if (!phase.ok()) co_return phase.status();
    if (*phase == LeaseStore::Phase::kGone) {
      // Unless it was just deleted, a recovery has lost the lease but not the key's attachment.
      const StatusOr<bool> removed =
          co_await Remove(keyspace, before.key, before.version, StepDeadline());
      status = removed.status();
    } else if (world_.client->Now() >= until) {
      StatusOr<AcquireResult> result = co_await GiveUp(keyspace, *own, *queue);
      co_return result;
    } else {
      std::vector<WatchRange> keys{WatchRange::OfKey(keyspace, before.key),
                                   WatchRange::OfKey(keyspace, key)};
      status = co_await AwaitChange(std::move(keys), queue->as_of, until, wait);
    }
  }
  if (!status.ok()) co_return status;
  co_return Error(Reason::kCancelled, "the wait for the lock was cancelled");
}

Task<Status> LockQueues::Enqueue(AcquireRequest request) {
  if (Status bad = CheckContender(request.lock, request.lease); !bad.ok()) co_return bad;
  if (request.value.size() > kLockValueBytesMax) {
    co_return Error(Reason::kValueTooLarge,
                    fmt::format("a contender's value has {} bytes; the limit is {}",
                                request.value.size(), kLockValueBytesMax));
  }
  WriteCall write =
      LockWrite(request.lock.keyspace, {.key = ContenderKey(request.lock.name, request.lease),
                                        .value = request.value,
                                        .condition = kv::ConditionKind::kAbsent});
  write.guards = std::make_shared<const WriteGuards>(WriteGuards{.leases = {request.lease}});
  const GatewayAnswer answer =
      co_await world_.store->WriteUntilKnown(std::move(write), StepDeadline());
  // An earlier call has queued this contender.
  if (ReasonOf(answer.status) == Reason::kConditionFailed) co_return absl::OkStatus();
  co_return answer.status;
}

Task<StatusOr<AcquireResult>> LockQueues::Conclude(AcquireRequest request, std::string key,
                                                   Queue queue) {
  const bool queued = !request.queued_key.empty();
  StatusOr<LeaseStore::Phase> phase = LeaseStore::Phase::kLive;
  if (!queued) phase = co_await world_.store->PhaseOf(request.lease, StepDeadline());
  if (!phase.ok()) co_return phase.status();
  if (*phase != LeaseStore::Phase::kLive) {
    const Status ended = co_await world_.store->ReportEnded(request.lease, StepDeadline());
    co_return ended;
  }
  if (queue.keys.empty() || queue.keys.front().key != key) {
    co_return Error(Reason::kLockLost,
                    "this contender was removed from the lock's queue: acquire the lock again");
  }
  const kv::KeyspaceId keyspace = request.lock.keyspace;
  StatusOr<std::vector<LockContender>> first = std::vector{queue.keys.front().contender};
  if (!queued) first = co_await ReadFirst(keyspace, &queue, 1, StepDeadline());
  if (!first.ok()) co_return first.status();
  const Fence fence{.keyspace = keyspace, .key = std::move(key), .token = first->front().token};
  co_return AcquireResult{
      .fence = fence, .holder = std::move(first->front()), .as_of = queue.as_of};
}

Task<StatusOr<AcquireResult>> LockQueues::GiveUp(kv::KeyspaceId keyspace, Queued own, Queue queue) {
  const StatusOr<bool> left = co_await Remove(keyspace, own.key, own.version, StepDeadline());
  if (!left.ok()) co_return left.status();
  auto first = co_await ReadFirst(keyspace, &queue, 1, StepDeadline());
  if (!first.ok()) co_return first.status();
  co_return AcquireResult{.holder = std::move(first->front()), .as_of = queue.as_of};
}

Task<Status> LockQueues::AwaitChange(std::vector<WatchRange> keys, Timestamp after, MonoTime until,
                                     std::shared_ptr<Wait> wait) {
  std::vector<WatchSpec> specs;
  specs.reserve(keys.size());
  for (WatchRange& key : keys) {
    specs.push_back({.id = specs.size(),
                     .range = std::move(key),
                     .after = after,
                     .checkpoint_interval = kLockRecheckEvery});
  }
  const std::unique_ptr<WatchStream> stream = world_.feeds->Open(wait->queue);
  stream->Add(std::move(specs));
  const Duration timeout = std::min(until - world_.client->Now(), kLockRecheckEvery);
  const TimerId timer = world_.strand->After(timeout, [wait] { wait->queue->Interrupt(); });
  Status status;
  for (bool woken = false; !woken;) {
    const WatchQueue::Batch batch = co_await wait->queue->Next();
    woken = batch.interrupted;
    for (const WatchUpdate& update : batch.updates) {
      woken = woken || !update.changes.empty() || !update.error.ok();
      if (ReasonOf(update.error) != Reason::kTimestampTooOld) status.Update(update.error);
    }
    stream->Consumed(batch.bytes);
  }
  world_.strand->Cancel(timer);
  co_return status;
}

Task<StatusOr<LockQueues::Queue>> LockQueues::ReadQueue(LockName lock, bool all_keys,
                                                        Timestamp as_of, MonoTime deadline) {
  StatusOr<Timestamp> at = as_of;
  if (!as_of) at = co_await world_.client->FreshTimestamp(deadline);
  if (!at.ok()) co_return at.status();
  Queue queue{.as_of = *at};
  // With leading zeros, a lease's id begins with a digit, because it is below 2^63.
  const bool any_spelling = kv::HasRevisions(lock.keyspace);
  kv::ScanRequest request{.keyspace = lock.keyspace,
                          .start = lock.name + (any_spelling ? "/" : "/0"),
                          .end = lock.name + (any_spelling ? "0" : "/8"),
                          .as_of = *at,
                          .keys_only = true};
  for (PagedScan scan(world_.client, std::move(request), deadline); scan.more();) {
    StatusOr<std::vector<kv::ScanRow>> rows = co_await scan.Next();
    if (!rows.ok()) co_return rows.status();
    const Status added = co_await AddContenders(lock, all_keys, *std::move(rows), &queue, deadline);
    if (!added.ok()) co_return added;
  }
  std::ranges::sort(queue.keys, [](const Queued& a, const Queued& b) {
    if (Planted(Plant::kLockByLeaseOrder)) return a.key < b.key;
    return std::tie(a.contender.token, a.key) < std::tie(b.contender.token, b.key);
  });
  co_return queue;
}

Task<Status> LockQueues::AddContenders(LockName lock, bool all_keys, std::vector<kv::ScanRow> rows,
                                       Queue* queue, MonoTime deadline) {
  // A transaction may have attached these.
  std::vector<Queued> candidates;
  std::vector<std::string> attachment_keys;
  for (const kv::ScanRow& row : rows) {
    Queued one{row.key, row.version, {.token = row.metadata.CreatedOr(row.version)}};
    if (NamesItsLease(lock, row)) one.contender.lease = LeaseId(row.metadata.lease);
    if (one.contender.lease || all_keys) {
      queue->keys.push_back(std::move(one));
      continue;
    }
    one.contender.lease = LeaseInContenderKey(row.key);
    // A longer key may belong to the lock NAME/OTHER.
    if (!one.contender.lease || row.key != ContenderKey(lock.name, one.contender.lease)) continue;
    attachment_keys.push_back(AttachmentKey(one.contender.lease, lock.keyspace, row.key));
    candidates.push_back(std::move(one));
  }
  if (candidates.empty()) co_return absl::OkStatus();
  const auto attachments =
      co_await world_.store->Get(std::move(attachment_keys), queue->as_of, deadline);
  if (!attachments.ok()) co_return attachments.status();
  for (std::size_t i = 0; i < candidates.size(); ++i) {
    const kv::GetResult& attachment = (*attachments)[i];
    if (attachment.found && attachment.version == candidates[i].version) {
      queue->keys.push_back(std::move(candidates[i]));
    }
  }
  co_return absl::OkStatus();
}

Task<StatusOr<std::vector<LockContender>>> LockQueues::ReadFirst(kv::KeyspaceId keyspace,
                                                                 const Queue* queue,
                                                                 std::size_t count,
                                                                 MonoTime deadline) {
  std::vector<LockContender> contenders;
  BatchGetCall get{.keyspace = keyspace, .keys = {}, .as_of = queue->as_of};
  for (const Queued& one : std::span(queue->keys).first(std::min(queue->keys.size(), count))) {
    contenders.push_back(one.contender);
    get.keys.push_back(one.key);
  }
  if (contenders.empty()) co_return contenders;
  GatewayCall call = std::move(get);
  const GatewayAnswer answer = co_await world_.client->Call(std::move(call), deadline);
  if (!answer.status.ok()) co_return answer.status;
  const auto& results = std::get<std::vector<kv::GetResult>>(answer.result);
  for (std::size_t i = 0; i < contenders.size(); ++i) {
    contenders[i].value = results[i].value.substr(0, kLockValueBytesMax);
  }
  co_return contenders;
}

Task<StatusOr<bool>> LockQueues::Release(LockName lock, LeaseId lease, Timestamp token,
                                         MonoTime deadline) {
  if (Status bad = CheckContender(lock, lease); !bad.ok()) co_return bad;
  std::string key = ContenderKey(lock.name, lease);
  // The condition keeps a late attempt from deleting the key of a later call.
  if (!token) {
    GatewayCall call = GetCall{.keyspace = lock.keyspace, .key = key};
    const GatewayAnswer answer = co_await world_.client->Call(std::move(call), deadline);
    if (!answer.status.ok()) co_return answer.status;
    const auto& current = std::get<kv::GetResult>(answer.result);
    if (!current.found) co_return false;
    token = current.version;
  }
  StatusOr<bool> removed = co_await Remove(lock.keyspace, std::move(key), token, deadline);
  co_return removed;
}

Task<StatusOr<bool>> LockQueues::Remove(kv::KeyspaceId keyspace, std::string key, Timestamp version,
                                        MonoTime deadline) {
  WriteCall write = LockWrite(keyspace, {.kind = kv::WriteKind::kDelete,
                                         .key = key,
                                         .condition = kv::ConditionKind::kVersionIs,
                                         .condition_version = version});
  const GatewayAnswer answer = co_await world_.store->WriteUntilKnown(std::move(write), deadline);
  if (ReasonOf(answer.status) == Reason::kConditionFailed) co_return false;
  if (!answer.status.ok()) co_return answer.status;
  co_return true;
}

Task<StatusOr<LockQueue>> LockQueues::Describe(LockName lock, Timestamp as_of, MonoTime deadline) {
  if (Status bad = CheckLockName(lock); !bad.ok()) co_return bad;
  const StatusOr<Queue> queue = co_await ReadQueue(lock, /*all_keys=*/false, as_of, deadline);
  if (!queue.ok()) co_return queue.status();
  auto first = co_await ReadFirst(lock.keyspace, &*queue, kDescribedContendersMax, deadline);
  if (!first.ok()) co_return first.status();
  co_return LockQueue{
      .contenders = *std::move(first), .count = queue->keys.size(), .as_of = queue->as_of};
}

}  // namespace flotilla
