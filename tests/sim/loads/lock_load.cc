#include "tests/sim/loads/lock_load.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <utility>

namespace flotilla::sim {
namespace {

constexpr ProcessId kLockProcess = 940;
constexpr int kLockClients = 3;
constexpr Duration kLockPauseMax = std::chrono::milliseconds(1500);
constexpr Duration kLockThinkMax = std::chrono::milliseconds(400);
constexpr Duration kLockInterruptWithin = std::chrono::seconds(3);
// About as long as a commit takes without faults.
constexpr Duration kLockRaceWithin = std::chrono::milliseconds(15);

}  // namespace

LockLoad::LockLoad(EventLoop* loop, SimCluster* cluster, std::uint64_t seed)
    : caller_(loop, cluster, kLockProcess, seed) {}

void LockLoad::Start(const std::vector<kv::KeyspaceId>& keyspaces, std::int64_t drift_ppm_max) {
  drift_ppm_max_ = drift_ppm_max;
  for (const kv::KeyspaceId keyspace : keyspaces) caller_.Require(keyspace);
  // The first lock guards a key that is usually in another shard, and the second a neighbour.
  locks_.push_back({.name = {caller_.OneOf(keyspaces), "l/lock0"},
                    .resource = {caller_.OneOf(keyspaces), "z/fenced"}});
  const kv::KeyspaceId keyspace = caller_.OneOf(keyspaces);
  locks_.push_back({.name = {keyspace, "l/lock1"}, .resource = {keyspace, "l/fenced"}});
  for (int client = 0; client < kLockClients; ++client) caller_.Spawn(RunClient());
}

Task<> LockLoad::RunClient() {
  Random& random = caller_.random();
  while (!ended_ || (!committed_since_end_ && caller_.upgraded())) {
    co_await SleepFor(caller_.UpTo(kLockPauseMax));
    const auto contender = std::make_shared<Contender>(Contender{
        .lease = CheckedLease(&caller_, drift_ppm_max_), .lock = &locks_[random.Chance(0.25)]});
    const bool granted =
        co_await contender->lease.Grant(std::chrono::milliseconds(random.Between(1'000, 2'500)));
    if (!granted) continue;
    caller_.Spawn(RunRenewals(contender));
    const bool acquired = co_await Acquire(contender.get());
    if (acquired) co_await Hold(contender);
    contender->renews = false;
    if (contender->released || contender->lease.ended()) continue;
    const std::uint64_t dice = random.Below(10);
    if (dice < 5) {
      co_await Release(contender, Duration(0));
    } else if (dice < 9) {
      co_await contender->lease.Revoke();
    }
  }
}

Task<> LockLoad::RunRenewals(std::shared_ptr<Contender> contender) {
  CheckedLease& lease = contender->lease;
  for (bool renewed = true;;) {
    const Duration pause = lease.ttl() / (renewed ? 2 : 10);
    co_await SleepFor(pause);
    if (!contender->renews || lease.ended()) break;
    renewed = co_await lease.Renew();
  }
}

Task<bool> LockLoad::Acquire(Contender* contender) {
  Random& random = caller_.random();
  Lock& lock = *contender->lock;
  CheckedLease& lease = contender->lease;
  AcquireRequest request{.lock = lock.name, .lease = lease.id(), .value = "contender"};
  if (random.Chance(0.2)) {
    request.wait = random.Chance(0.5) ? Duration(0) : caller_.UpTo(kLockThinkMax);
  }
  const bool waits = request.wait == Duration::max();
  const Timestamp earlier_token = lock.newest_token;
  StatusOr<AcquireResult> result;
  const std::string key = fmt::format("{}/{:016x}", lock.name.name, lease.id().value());
  for (bool may_be_queued = false;; co_await SleepFor(caller_.UpTo(kLockThinkMax))) {
    result = co_await CallAcquire(request);
    caller_.CheckStatus("Acquire", result.status());
    const Reason reason = ReasonOf(result.status());
    if (reason == Reason::kLeaseNotFound || reason == Reason::kLockLost) {
      lease.NoteEnded(fmt::format("Acquire failed with {}", InfoOf(reason).name));
    }
    if (result.ok()) break;
    may_be_queued |= MayTakeEffect(result.status()) || InfoOf(reason).retry == Retry::kNever;
    if (!may_be_queued) {
      const StatusOr<kv::GetResult> read = co_await caller_.Get(lock.name.keyspace, key);
      if (read.ok() && read->found) {
        caller_.Fail(fmt::format("'{}' is queued after {}", key, InfoOf(reason).name));
      }
    }
    // A failed call with a bounded wait may still take the contender out of the queue.
    if (!waits || lease.ended()) co_return false;
  }
  if (!result->fence) {
    if (waits) caller_.Fail(fmt::format("'{}' stopped waiting for its lock", key));
    co_return false;
  }
  const Fence& fence = contender->fence = *result->fence;
  if (fence.keyspace != lock.name.keyspace || fence.key != key ||
      result->holder.lease != lease.id() || result->holder.token != fence.token) {
    caller_.Fail(fmt::format("'{}' acquired its lock with a wrong fence or holder", key));
  }
  if (fence.token <= earlier_token) {
    caller_.Fail(fmt::format("'{}' acquired its lock with token {} after a holder with token {}",
                             key, fence.token.value(), earlier_token.value()));
  }
  lock.newest_token = std::max(lock.newest_token, fence.token);
  co_await CheckOldest(contender, Timestamp());
  co_return true;
}

Task<StatusOr<AcquireResult>> LockLoad::CallAcquire(AcquireRequest request) {
  using Result = StatusOr<AcquireResult>;
  const NodeCaller::Target target = co_await caller_.AnyNode();
  const auto interrupt = std::make_shared<NamedLocks::Interrupt>();
  const SimCluster::EndHook hook =
      caller_.cluster().BeforeEnd(target.node, [interrupt] { *interrupt = nullptr; });
  // A retry would hide a waiter that is never woken, so most calls are not interrupted.
  if (!ended_ && caller_.random().Chance(0.3)) {
    caller_.After(caller_.UpTo(kLockInterruptWithin), [weak = std::weak_ptr(interrupt)] {
      if (const auto call = weak.lock(); call && *call) (*call)();
    });
  }
  Result result = co_await caller_.Call<Result>(
      target, [&](Node& node, MonoTime, NodeCaller::Reply<Result> reply) {
        *interrupt = node.named_locks().Acquire(std::move(request), std::move(reply));
      });
  co_return result;
}

Task<> LockLoad::Hold(std::shared_ptr<Contender> contender) {
  for (std::uint64_t left = caller_.random().Between(1, 3); left > 0; --left) {
    co_await SleepFor(caller_.UpTo(kLockThinkMax));
    co_await Write(contender, /*last=*/left == 1);
  }
  if (caller_.random().Chance(0.5)) co_await CheckHistory(contender->lock);
}

Task<> LockLoad::Write(std::shared_ptr<Contender> contender, bool last) {
  Random& random = caller_.random();
  Lock& lock = *contender->lock;
  const Fence fence = contender->fence;
  std::vector<TxnMutation> put{{.keyspace = lock.resource.keyspace,
                                .key = lock.resource.key,
                                .value = std::to_string(fence.token.value())}};
  std::optional<StatusOr<NodeCaller::OpenTransaction>> open;
  if (random.Chance(0.5)) open = co_await caller_.Begin(put, fence);
  if (last && !ended_ && random.Chance(0.15)) {
    contender->renews = false;
    co_await SleepFor(contender->lease.ttl() / 2 + caller_.UpTo(contender->lease.ttl()));
  } else if (last && random.Chance(0.5)) {
    caller_.Spawn(Release(contender, caller_.UpTo(kLockRaceWithin)));
    co_await SleepFor(caller_.UpTo(kLockRaceWithin));
  }
  auto write = open ? caller_.Commit(*std::move(open)) : caller_.Write(std::move(put), fence);
  const StatusOr<Timestamp> commit = co_await std::move(write);
  caller_.CheckStatus("a fenced write", commit.status());
  if (ReasonOf(commit.status()) == Reason::kLockLost) {
    ++fenced_off_;
    if (!contender->released) contender->lease.NoteEnded("a write failed with LOCK_LOST");
  }
  if (!commit.ok()) co_return;
  ++committed_;
  committed_since_end_ = ended_;
  NoteWrite(lock, *commit, fence.token);
  co_await CheckOldest(contender.get(), *commit);
}

Task<> LockLoad::Release(std::shared_ptr<Contender> contender, Duration delay) {
  using Result = StatusOr<bool>;
  co_await SleepFor(delay);
  const Timestamp token = caller_.random().Chance(0.5) ? contender->fence.token : Timestamp();
  const NodeCaller::Target target = co_await caller_.AnyNode();
  contender->released = true;
  const Result released = co_await caller_.Call<Result>(
      target, [&](Node& node, MonoTime deadline, NodeCaller::Reply<Result> reply) {
        node.named_locks().Release(contender->lock->name, contender->lease.id(), token, deadline,
                                   std::move(reply));
      });
  caller_.CheckStatus("Release", released.status());
}

Task<> LockLoad::CheckOldest(Contender* contender, Timestamp as_of) {
  const Fence fence = contender->fence;
  const std::string prefix = contender->lock->name.name + '/';
  kv::ScanRequest scan{.keyspace = fence.keyspace, .start = prefix, .end = PastPrefix(prefix)};
  scan.as_of = as_of;
  const StatusOr<kv::ScanPage> queue = co_await caller_.Scan(std::move(scan));
  if (!queue.ok()) co_return;
  const std::string what =
      fmt::format("'{}' with token {} {}", fence.key, fence.token.value(),
                  as_of ? fmt::format("wrote at {}", as_of.value()) : "acquired its lock");
  bool exists = false;
  for (const kv::ScanRow& row : queue->rows) {
    exists |= row.key == fence.key && row.version == fence.token;
    if (row.version >= fence.token) continue;
    caller_.Fail(fmt::format("{}, although '{}' had token {}", what, row.key, row.version.value()));
  }
  if (as_of && !exists) caller_.Fail(what + ", when it no longer held its lock");
}

Task<> LockLoad::CheckHistory(Lock* lock) {
  kv::HistoryRequest request{
      .keyspace = lock->resource.keyspace, .key = lock->resource.key, .limit = 16};
  const StatusOr<kv::HistoryPage> history = co_await caller_.ReadHistory(std::move(request));
  if (!history.ok()) co_return;
  for (const kv::HistoryVersion& version : history->versions) {
    NoteWrite(*lock, version.timestamp, Timestamp(std::stoull(version.value)));
  }
}

void LockLoad::NoteWrite(Lock& lock, Timestamp commit, Timestamp token) {
  const auto write = lock.writes.emplace(commit, token).first;
  const auto next = std::next(write);
  if (write->second != token || (next != lock.writes.end() && next->second < token) ||
      (write != lock.writes.begin() && std::prev(write)->second > token)) {
    caller_.Fail(fmt::format("two holders of '{}' both wrote: token {} is out of order at {}",
                             lock.name.name, token.value(), commit.value()));
  }
}

}  // namespace flotilla::sim
