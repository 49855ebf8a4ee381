#include "shard/txn/combiner.h"

#include <algorithm>
#include <set>
#include <span>

#include "base/planted.h"
#include "base/task_status.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

// A request with more keys and ranges runs alone.
constexpr std::size_t kCombinableKeysMax = 1'024;
constexpr std::size_t kRoundKeysMax = 8 * kCombinableKeysMax;
// Each range that a round waits for is a request of its own.
constexpr std::size_t kAwaitedRangesMax = 8;

// Every first attempt searches the queues, so idle ones give way beyond this number.
constexpr std::size_t kLingeringQueuesMax = 64;
// Enough to notice a crowd that arrives at the same keys, before all of it conflicts.
constexpr std::size_t kUnqueuedRemembered = 16;
constexpr int kSharedWaitDoublingsMax = 4;

// A queue lingers, and a shared wait lasts, for the longer of this time and this many commits.
constexpr Duration kContentionPeriod = std::chrono::milliseconds(500);
constexpr int kContentionPeriodCommits = 20;
constexpr int kLingerDelegations = 10;
constexpr Duration kLingerMax = std::chrono::seconds(10);
// Bounds the effect of one very slow commit on how long a round outlasts its first request.
constexpr Duration kPlaceKeptMax = std::chrono::seconds(10);

// The waiting requests that can share a commit with the first.
QueuedTxns CandidatesOf(const QueuedTxns& waiting) {
  QueuedTxns candidates;
  std::set<std::pair<ClientId, std::uint64_t>> sessions;
  std::size_t keys = 0;
  for (const auto& request : waiting) {
    if (candidates.size() == kv::kCombinedRequestsMax || keys >= kRoundKeysMax) break;
    if (request->done == nullptr || request->options.fence != waiting.front()->options.fence) {
      continue;
    }
    // A client has sent its write again, and the session table must see the two in turn.
    const kv::Session& session = request->footprint().session;
    if (session.client && !sessions.emplace(session.client, session.sequence).second &&
        !Planted(Plant::kCombinedTwice)) {
      continue;
    }
    keys += request->footprint().keys.size();
    candidates.push_back(request);
  }
  return candidates;
}

// The keys whose locks a round waits for.
KeySet AwaitedKeysOf(const QueuedTxns& candidates) {
  KeySet awaited = candidates.front()->footprint().keys;
  for (const auto& request : candidates) {
    const KeySet& keys = request->footprint().keys;
    const bool fits =
        keys.ranges.empty() || awaited.ranges.size() + keys.ranges.size() <= kAwaitedRangesMax;
    if (fits) awaited.Add(keys);
  }
  return awaited;
}

// Locks the further keys of the candidates if they are free, and returns those that have all their
// keys. Waiting could deadlock, because these locks are out of order.
Task<QueuedTxns> LockFreeKeys(OrderedLocks* locks, QueuedTxns candidates, MonoTime deadline) {
  const auto missing = [locks](const auto& request) {
    return request->footprint().keys.Without(locks->held());
  };
  std::vector<Task<Status>> attempts;
  KeySet attempted;
  for (const auto& request : candidates) {
    KeySet keys = missing(request).Without(attempted);
    if (keys.size() == 0) continue;
    attempted.Add(keys);
    attempts.push_back(locks->Acquire(std::move(keys), LockPatience::kNoWait, deadline));
  }
  const Status locked = co_await RunConcurrently(std::move(attempts), kv::kCombinedRequestsMax);
  if (!locked.ok()) {
    std::erase_if(candidates, [&](const auto& request) { return missing(request).size() > 0; });
  }
  co_return candidates;
}

}  // namespace

bool Combiner::ShouldLock(const TxnOptions& options) {
  TxnFootprint& footprint = *options.footprint;
  if (options.first_try || footprint.mode != TxnFootprint::Mode::kOptimistic ||
      footprint.delegation != TxnFootprint::Delegation::kNone) {
    return true;
  }
  if (footprint.uncontended || footprint.keys.size() > kCombinableKeysMax) return false;
  const MutexLock lock(mutex_);
  const auto conflicts = [&](const std::weak_ptr<const TxnFootprint>& earlier) {
    const std::shared_ptr<const TxnFootprint> running = earlier.lock();
    return running != nullptr && running->keys.Blocks(footprint.keys);
  };
  const auto is_queued = [&](const Queue& queue) { return queue.keys.Blocks(footprint.keys); };
  DropExpiredQueues();
  if (std::ranges::any_of(queues_, is_queued) || std::ranges::any_of(unqueued_, conflicts)) {
    return true;
  }
  footprint.uncontended = true;
  NoteUnqueued(options.footprint);
  return false;
}

bool Combiner::ShouldDelegate(const TxnOptions& options) {
  TxnFootprint& footprint = *options.footprint;
  // The writes with one fence come from its holder, so they gain nothing from it.
  if (options.fence || footprint.delegation != TxnFootprint::Delegation::kNone ||
      footprint.mode == TxnFootprint::Mode::kAlone || footprint.keys.size() > kCombinableKeysMax ||
      client().image()->cluster_version() < kDelegationVersion ||
      Planted(Plant::kNothingDelegated) || !ShouldLock(options)) {
    return false;
  }
  footprint.delegation = TxnFootprint::Delegation::kSent;
  footprint.delegated_at = client().Now();
  const MutexLock lock(mutex_);
  NoteUnqueued(options.footprint);
  return true;
}

bool Combiner::EndDelegation(const TxnOptions& options, const Status& result) {
  world_.strand->Post([this, footprint = options.footprint] {
    const MutexLock lock(mutex_);
    Queue& queue = QueueFor(footprint->keys, /*stalled=*/false);
    if (queue.expires == MonoTime::max()) return;
    // This node sees no commit times. Between distant nodes it would forget the contention within
    // one request, and its optimistic attempts would then disturb the delegate's rounds.
    const Duration elapsed = client().Now() - footprint->delegated_at;
    Linger(queue, std::min(kLingerDelegations * elapsed, kLingerMax));
  });
  return ReasonOf(result) == Reason::kOverloaded || ReasonOf(result) == Reason::kNodeStopping;
}

void Combiner::NoteUnqueued(const std::shared_ptr<TxnFootprint>& footprint) {
  if (unqueued_.size() == kUnqueuedRemembered) unqueued_.pop_front();
  unqueued_.emplace_back(footprint);
}

void Combiner::Linger(Queue& queue, Duration at_least) {
  queue.expires = client().Now() + std::max(ContentionPeriod(), at_least);
  if (queues_.size() > kLingeringQueuesMax) {
    queues_.erase(std::ranges::min_element(queues_, {}, &Queue::expires));
  }
}

void Combiner::DropExpiredQueues() {
  queues_.remove_if([now = client().Now()](const Queue& queue) { return queue.expires <= now; });
}

Combiner::Queue& Combiner::QueueFor(const KeySet& keys, bool stalled) {
  const auto add = [](KeySet& to, const KeySet& more) {
    if (to.size() < kRoundKeysMax && to.ranges.size() < kv::kCombinedRequestsMax) to.Add(more);
  };
  DropExpiredQueues();
  Queue* oldest = nullptr;
  for (Queue& queue : queues_) {
    if (!queue.keys.Blocks(keys)) continue;
    if (queue.stalled) return queue;
    if (oldest == nullptr) {
      oldest = &queue;
    } else if (!stalled) {
      add(oldest->keys, std::exchange(queue.keys, {}));
    }
  }
  if (stalled) return queues_.emplace_back(Queue{.keys = keys, .stalled = true});
  Queue& queue = oldest != nullptr ? *oldest : queues_.emplace_back();
  if (const MonoTime now = client().Now(); now >= queue.keys_expire) {
    queue.keys = std::exchange(queue.next_keys, {});
    queue.keys_expire = now + ContentionPeriod();
  }
  add(queue.keys, keys);
  add(queue.next_keys, keys);
  return queue;
}

void Combiner::Begin(const TxnOptions& options, MonoTime deadline, QueuedTxn::Begun done) {
  deadline = std::min(deadline, client().Now() + options.timeout);
  world_.strand->Post(std::bind_front(
      &Combiner::Add, this, std::make_shared<QueuedTxn>(options, deadline, std::move(done))));
}

void Combiner::Add(const std::shared_ptr<QueuedTxn>& request) {
  TxnFootprint& footprint = request->footprint();
  const bool alone = footprint.mode == TxnFootprint::Mode::kAlone || footprint.keys.size() == 0 ||
                     footprint.keys.size() > kCombinableKeysMax ||
                     client().image()->cluster_version() < kCombinedCommitsVersion ||
                     Planted(Plant::kNothingCombined);
  footprint.mode = alone ? TxnFootprint::Mode::kAlone : TxnFootprint::Mode::kCombined;
  if (alone) {
    if (!world_.spawn(RunAlone(request))) request->done(StoppingError());
    return;
  }
  request->timer = world_.strand->After(request->deadline - client().Now(), [request] {
    std::exchange(request->done, nullptr)(
        GivenUp(/*in_flight_write=*/false, "the request was still waiting for its keys"));
  });
  Enqueue(request, /*stalled=*/false);
}

void Combiner::Enqueue(const std::shared_ptr<QueuedTxn>& request, bool stalled) {
  Queue* queue = nullptr;
  bool served = false;
  {
    const MutexLock lock(mutex_);
    queue = &QueueFor(request->footprint().keys, stalled);
    served = queue->expires == MonoTime::max() || world_.spawn(Serve(queue));
    if (served) queue->expires = MonoTime::max();
  }
  if (!served) return request->Complete(*world_.strand, StoppingError());
  queue->waiting.push_back(request);
}

void Combiner::MarkStalled(Queue* queue) {
  const QueuedTxns waiting = std::exchange(queue->waiting, {queue->waiting.front()});
  {
    const MutexLock lock(mutex_);
    queue->keys = queue->next_keys = waiting.front()->footprint().keys;
  }
  queue->stalled = true;
  for (const auto& request : std::span(waiting).subspan(1)) {
    if (request->done != nullptr) Enqueue(request, /*stalled=*/true);
  }
}

Task<StatusOr<std::shared_ptr<Transaction>>> Combiner::BeginLocking(TxnOptions options,
                                                                    MonoTime deadline) const {
  options.locking = Locking::kPessimistic;
  options.footprint = nullptr;
  options.meter = nullptr;
  auto txn = co_await AwaitResult<std::shared_ptr<Transaction>>(
      [&](auto done) { world_.transactions->Begin(options, deadline, std::move(done)); });
  co_return txn;
}

Task<> Combiner::RunAlone(std::shared_ptr<QueuedTxn> request) {
  auto txn = co_await BeginLocking(request->options, request->deadline);
  if (txn.ok()) {
    OrderedLocks locks(&client(), *txn, /*cache_bytes=*/0);
    const Status locked =
        co_await locks.Acquire(request->footprint().keys, LockPatience::kWait, request->deadline);
    if (!locked.ok()) txn = locked;
  }
  std::exchange(request->done, nullptr)(std::move(txn));
}

Task<> Combiner::Serve(Queue* queue) {
  for (;;) {
    std::erase_if(queue->waiting, [](const auto& request) { return request->done == nullptr; });
    if (queue->waiting.empty()) break;
    const Status status = co_await RunRound(queue);
    QueuedTxn& first = *queue->waiting.front();
    if (status.ok() || first.done == nullptr) continue;
    if (InfoOf(ReasonOf(status)).retry != Retry::kRestartTxn || client().Now() >= first.deadline) {
      first.Complete(*world_.strand, status);
    }
  }
  const MutexLock lock(mutex_);
  Linger(*queue);
}

Task<Status> Combiner::RunRound(Queue* queue) {
  const QueuedTxn& first = *queue->waiting.front();
  if (!queue->first_try) queue->first_try = first.options.first_try;
  TxnOptions options{.first_try = queue->first_try};
  options.timeout = std::max(options.timeout, first.options.timeout);
  CO_ASSIGN_OR_RETURN(const auto txn, co_await BeginLocking(std::move(options), first.deadline));
  if (!queue->first_try) queue->first_try = txn->id();
  CombinedCommit commit(world_, std::static_pointer_cast<TransactionImpl>(txn));

  QueuedTxns candidates = CandidatesOf(queue->waiting);
  if (first.done == nullptr) co_return absl::OkStatus();
  // The others keep the round's place at the locks if the first request times out.
  MonoTime deadline = first.deadline;
  if (candidates.size() > 1) {
    deadline += std::max(deadline - client().Now(), std::min(ContentionPeriod(), kPlaceKeptMax));
  }
  CO_ASSIGN_OR_RETURN(const bool locked,
                      co_await AwaitLocks(queue, &commit.locks(), candidates, deadline));
  if (!locked) co_return absl::OkStatus();
  queue->first_try = {};
  queue->stalled = queue->locks_in_order = false;

  candidates = CandidatesOf(queue->waiting);
  candidates = co_await LockFreeKeys(&commit.locks(), std::move(candidates),
                                     SharedWaitDeadline(*queue, deadline));
  CO_RETURN_IF_ERROR(co_await commit.Evaluate(std::move(candidates), deadline));
  const MonoTime begun = client().Now();
  co_await commit.Commit();
  commit_time_ = client().Now() - begun;
  co_return absl::OkStatus();
}

Task<StatusOr<bool>> Combiner::AwaitLocks(Queue* queue, OrderedLocks* locks, QueuedTxns candidates,
                                          MonoTime deadline) {
  const QueuedTxn& first = *candidates.front();
  KeySet awaited =
      queue->shares_wait && !queue->stalled ? AwaitedKeysOf(candidates) : first.footprint().keys;
  const bool shared = awaited.size() > first.footprint().keys.size();
  // A delegate usually meets nothing but the intents of its last round.
  const bool parallel =
      first.footprint().delegation == TxnFootprint::Delegation::kReceived && !queue->locks_in_order;
  const TimerId stall =
      shared ? 0 : world_.strand->After(ContentionPeriod(), [this, queue] { MarkStalled(queue); });
  const LockPatience patience = parallel ? LockPatience::kWaitForIntents : LockPatience::kWait;
  const MonoTime wait_end = shared ? SharedWaitDeadline(*queue, first.deadline) : deadline;
  const Status locked = co_await locks->Acquire(std::move(awaited), patience, wait_end);
  world_.strand->Cancel(stall);
  if (parallel && ReasonOf(locked) == Reason::kLockTimeout) {
    queue->locks_in_order = true;
    co_return false;
  }
  if (shared) queue->failed_waits = locked.ok() ? 0 : queue->failed_waits + 1;
  // The key that is unavailable may matter only to a later request.
  queue->shares_wait = locked.ok() || !shared;
  if (!queue->shares_wait) co_return false;
  CO_RETURN_IF_ERROR(locked);
  co_return true;
}

Duration Combiner::ContentionPeriod() const {
  return std::max(kContentionPeriod, kContentionPeriodCommits * commit_time_);
}

MonoTime Combiner::SharedWaitDeadline(const Queue& queue, MonoTime deadline) const {
  const MonoTime now = client().Now();
  const int factor = 1 << std::min(queue.failed_waits, kSharedWaitDoublingsMax);
  return now + std::min(factor * ContentionPeriod(), (deadline - now) / 2);
}

}  // namespace flotilla
