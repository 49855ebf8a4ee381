#include "node/lease/lock_queues.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>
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

WriteCall LockWrite(const LockName& lock, const kv::WriteOp& op) {
  return {.command = Bytes(kv::EncodeCommand({.keyspace = lock.keyspace, .ops = {op}}))};
}

}  // namespace

MonoTime LockQueues::StepDeadline() const { return world_.client->Now() + kLockStepTimeout; }

Task<StatusOr<AcquireResult>> LockQueues::Acquire(AcquireRequest request,
                                                  std::shared_ptr<Wait> wait) {
  const MonoTime now = world_.client->Now();
  const MonoTime until =
      request.wait < MonoTime::max() - now ? now + request.wait : MonoTime::max();
  Status status = co_await Enqueue(request);
  while (status.ok() && !wait->cancelled.load()) {
    StatusOr<LockQueue> queue = co_await ReadQueue(request.lock, Timestamp(), StepDeadline());
    if (!queue.ok()) co_return queue.status();
    const std::vector<LockContender>& contenders = queue->contenders;
    const auto own = std::ranges::find(contenders, request.lease, &LockContender::lease);
    if (own == contenders.end() || own == contenders.begin()) {
      StatusOr<AcquireResult> result = co_await Conclude(std::move(request), *std::move(queue));
      co_return result;
    }
    const LockContender before = *std::prev(own);
    const auto phase = co_await world_.store->PhaseOf(before.lease, StepDeadline());
    if (!phase.ok()) co_return phase.status();
    if (*phase == LeaseStore::Phase::kGone) {
      // Unless it was just deleted, a recovery has lost the lease but not the key's attachment.
      const StatusOr<bool> removed =
          co_await Release(request.lock, before.lease, before.token, StepDeadline());
      status = removed.status();
    } else if (world_.client->Now() >= until) {
      StatusOr<AcquireResult> result = co_await GiveUp(std::move(request), *std::move(queue));
      co_return result;
    } else {
      std::vector<WatchRange> keys;
      for (const LeaseId lease : {before.lease, request.lease}) {
        keys.push_back(
            WatchRange::OfKey(request.lock.keyspace, ContenderKey(request.lock.name, lease)));
      }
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
  WriteCall write = LockWrite(request.lock, {.key = ContenderKey(request.lock.name, request.lease),
                                             .value = request.value,
                                             .condition = kv::ConditionKind::kAbsent});
  write.guards = std::make_shared<const WriteGuards>(WriteGuards{.leases = {request.lease}});
  const GatewayAnswer answer =
      co_await world_.store->WriteUntilKnown(std::move(write), StepDeadline());
  // An earlier call has queued this contender.
  if (ReasonOf(answer.status) == Reason::kConditionFailed) co_return absl::OkStatus();
  co_return answer.status;
}

Task<StatusOr<AcquireResult>> LockQueues::Conclude(AcquireRequest request, LockQueue queue) {
  const auto phase = co_await world_.store->PhaseOf(request.lease, StepDeadline());
  if (!phase.ok()) co_return phase.status();
  if (*phase != LeaseStore::Phase::kLive) co_return GuardError(GuardFailure::kLeaseNotFound);
  if (queue.contenders.empty() || queue.contenders.front().lease != request.lease) {
    co_return Error(Reason::kLockLost,
                    "this contender was removed from the lock's queue: acquire the lock again");
  }
  const Status read = co_await ReadValues(request.lock, 1, &queue, StepDeadline());
  if (!read.ok()) co_return read;
  const Fence fence{.keyspace = request.lock.keyspace,
                    .key = ContenderKey(request.lock.name, request.lease),
                    .token = queue.contenders.front().token};
  co_return AcquireResult{.fence = fence, .holder = std::move(queue.contenders.front())};
}

Task<StatusOr<AcquireResult>> LockQueues::GiveUp(AcquireRequest request, LockQueue queue) {
  const Timestamp token =
      std::ranges::find(queue.contenders, request.lease, &LockContender::lease)->token;
  const StatusOr<bool> left = co_await Release(request.lock, request.lease, token, StepDeadline());
  if (!left.ok()) co_return left.status();
  const Status read = co_await ReadValues(request.lock, 1, &queue, StepDeadline());
  if (!read.ok()) co_return read;
  co_return AcquireResult{.holder = std::move(queue.contenders.front())};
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

Task<StatusOr<LockQueue>> LockQueues::ReadQueue(LockName lock, Timestamp as_of, MonoTime deadline) {
  StatusOr<Timestamp> at = as_of;
  if (!as_of) at = co_await world_.client->FreshTimestamp(deadline);
  if (!at.ok()) co_return at.status();
  LockQueue queue{.as_of = *at};
  // A lease's id begins with a digit, because it is below 2^63.
  kv::ScanRequest request{.keyspace = lock.keyspace,
                          .start = lock.name + "/0",
                          .end = lock.name + "/8",
                          .as_of = *at,
                          .keys_only = true};
  for (PagedScan scan(world_.client, std::move(request), deadline); scan.more();) {
    StatusOr<std::vector<kv::ScanRow>> rows = co_await scan.Next();
    if (!rows.ok()) co_return rows.status();
    const Status added = co_await AddContenders(lock, *std::move(rows), &queue, deadline);
    if (!added.ok()) co_return added;
  }
  std::ranges::sort(queue.contenders, [](const LockContender& a, const LockContender& b) {
    if (Planted(Plant::kLockByLeaseOrder)) return a.lease < b.lease;
    return std::pair(a.token, a.lease) < std::pair(b.token, b.lease);
  });
  queue.count = queue.contenders.size();
  co_return queue;
}

Task<Status> LockQueues::AddContenders(LockName lock, std::vector<kv::ScanRow> rows,
                                       LockQueue* queue, MonoTime deadline) {
  std::vector<LockContender> candidates;
  std::vector<std::string> keys;
  for (const kv::ScanRow& row : rows) {
    const LeaseId lease = LeaseInContenderKey(row.key);
    // A longer key may belong to the lock NAME/OTHER.
    if (!lease || row.key != ContenderKey(lock.name, lease)) continue;
    candidates.push_back({.lease = lease, .token = row.version});
    keys.push_back(AttachmentKey(lease, lock.keyspace, row.key));
  }
  if (keys.empty()) co_return absl::OkStatus();
  const auto attachments = co_await world_.store->Get(std::move(keys), queue->as_of, deadline);
  if (!attachments.ok()) co_return attachments.status();
  for (std::size_t i = 0; i < candidates.size(); ++i) {
    const kv::GetResult& attachment = (*attachments)[i];
    if (attachment.found && attachment.version == candidates[i].token) {
      queue->contenders.push_back(candidates[i]);
    }
  }
  co_return absl::OkStatus();
}

Task<Status> LockQueues::ReadValues(LockName lock, std::size_t count, LockQueue* queue,
                                    MonoTime deadline) {
  std::vector<LockContender>& contenders = queue->contenders;
  contenders.resize(std::min(contenders.size(), count));
  if (contenders.empty()) co_return absl::OkStatus();
  BatchGetCall get{.keyspace = lock.keyspace, .keys = {}, .as_of = queue->as_of};
  for (const LockContender& one : contenders)
    get.keys.push_back(ContenderKey(lock.name, one.lease));
  GatewayCall call = std::move(get);
  const GatewayAnswer answer = co_await world_.client->Call(std::move(call), deadline);
  if (!answer.status.ok()) co_return answer.status;
  const auto& results = std::get<std::vector<kv::GetResult>>(answer.result);
  for (std::size_t i = 0; i < contenders.size(); ++i) {
    contenders[i].value = results[i].value.substr(0, kLockValueBytesMax);
  }
  co_return absl::OkStatus();
}

Task<StatusOr<bool>> LockQueues::Release(LockName lock, LeaseId lease, Timestamp token,
                                         MonoTime deadline) {
  if (Status bad = CheckContender(lock, lease); !bad.ok()) co_return bad;
  const std::string key = ContenderKey(lock.name, lease);
  // The condition keeps a late attempt from deleting the key of a later call.
  if (!token) {
    GatewayCall call = GetCall{.keyspace = lock.keyspace, .key = key};
    const GatewayAnswer answer = co_await world_.client->Call(std::move(call), deadline);
    if (!answer.status.ok()) co_return answer.status;
    const auto& current = std::get<kv::GetResult>(answer.result);
    if (!current.found) co_return false;
    token = current.version;
  }
  WriteCall write = LockWrite(lock, {.kind = kv::WriteKind::kDelete,
                                     .key = key,
                                     .condition = kv::ConditionKind::kVersionIs,
                                     .condition_version = token});
  const GatewayAnswer answer = co_await world_.store->WriteUntilKnown(std::move(write), deadline);
  if (ReasonOf(answer.status) == Reason::kConditionFailed) co_return false;
  if (!answer.status.ok()) co_return answer.status;
  co_return true;
}

Task<StatusOr<LockQueue>> LockQueues::Describe(LockName lock, Timestamp as_of, MonoTime deadline) {
  if (Status bad = CheckLockName(lock); !bad.ok()) co_return bad;
  StatusOr<LockQueue> queue = co_await ReadQueue(lock, as_of, deadline);
  if (!queue.ok()) co_return queue;
  const Status read =
      co_await ReadValues(std::move(lock), kDescribedContendersMax, &*queue, deadline);
  if (!read.ok()) co_return read;
  co_return queue;
}

}  // namespace flotilla
