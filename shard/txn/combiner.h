// Combiner: begins the transactions with a footprint that have met contention. Those that want the
// same keys queue here, and share one turn at the locks and one commit. README.md has the design.
//
// A queued request holds no lock, so it is in no cycle of waits. Every round includes the first
// request of its queue, so none starves.
//
// The public methods may be called on any thread. The rest runs on the world's strand.
#pragma once

#include <deque>
#include <functional>
#include <list>
#include <memory>
#include <utility>

#include "base/mutex.h"
#include "shard/api/footprint.h"
#include "shard/txn/combined_commit.h"

namespace flotilla {

class Combiner {
 public:
  struct World : CombinedCommit::World {
    // Without a footprint, it begins a TransactionImpl.
    Transactions* transactions = nullptr;
    // Runs a task on the strand, on which it is called. Returns false if the node is stopping.
    std::function<bool(Task<>)> spawn;
  };
  explicit Combiner(World world) : world_(std::move(world)) {}

  // Whether this is a retry, or a first attempt that would probably conflict. The options of all
  // methods must have a footprint.
  bool ShouldLock(const TxnOptions& options);
  // See Transactions.
  bool ShouldDelegate(const TxnOptions& options);
  bool EndDelegation(const TxnOptions& options, const Status& result);
  // Calls `done` with a transaction whose keys are locked. It is a CombinedTxn if the footprint's
  // mode is kCombined.
  void Begin(const TxnOptions& options, MonoTime deadline, QueuedTxn::Begun done);

 private:
  struct Queue {
    // The keys of its recent requests. Requests that conflict with them join the queue.
    // Guarded by `mutex_`, as is the next field.
    KeySet keys;
    // MonoTime::max() while a task serves the queue. It lingers after that, so that the next
    // requests of the same clients do not have to conflict first.
    MonoTime expires = {};
    QueuedTxns waiting = {};
    // The age of the next round in a deadlock, if the last one has failed.
    kv::TxnId first_try = {};
    // The keys of the requests in the current period. They replace `keys` when that ends.
    KeySet next_keys = {};
    MonoTime keys_expire = {};
    // How many waits for the keys of several requests have failed in a row. After each, one round
    // waits only for the keys of its first request.
    int failed_waits = 0;
    bool shares_wait = true;
    // The first request's keys seem to be unavailable. Until they are locked, the queue has only
    // those keys, so that other requests pass it.
    bool stalled = false;
    // Its last round has met another transaction's lock, so the next one locks in order.
    bool locks_in_order = false;
  };

  const LocalClient& client() const { return world_.calls->client(); }
  void NoteUnqueued(const std::shared_ptr<TxnFootprint>& footprint)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Keeps an idle queue for a while. It may remove any idle queue.
  void Linger(Queue& queue, Duration at_least = {}) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void DropExpiredQueues() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Returns the oldest queue that conflicts with the keys, or a new one. It takes over the keys of
  // the others that do, because many small rounds would wait for each other's locks. A request
  // that comes from a `stalled` queue may be stalled too, and gets such a queue.
  Queue& QueueFor(const KeySet& keys, bool stalled) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Add(const std::shared_ptr<QueuedTxn>& request);
  void Enqueue(const std::shared_ptr<QueuedTxn>& request, bool stalled);
  // Moves the requests that do not conflict with the first to other queues.
  void MarkStalled(Queue* queue);
  Task<StatusOr<std::shared_ptr<Transaction>>> BeginLocking(TxnOptions options,
                                                            MonoTime deadline) const;
  Task<> RunAlone(std::shared_ptr<QueuedTxn> request);
  Task<> Serve(Queue* queue);
  // An error is that of the first request. No request has had its turn then.
  Task<Status> RunRound(Queue* queue);
  // Returns false if the round has to begin again.
  Task<StatusOr<bool>> AwaitLocks(Queue* queue, OrderedLocks* locks, QueuedTxns candidates,
                                  MonoTime deadline);
  Duration ContentionPeriod() const;
  // How long a request waits for keys that only other requests need.
  MonoTime SharedWaitDeadline(const Queue& queue, MonoTime deadline) const;

  const World world_;
  // How long the last commit took, which follows the speed of disks and network.
  Duration commit_time_{0};
  Mutex mutex_;
  std::list<Queue> queues_ ABSL_GUARDED_BY(mutex_);
  // The last few requests that began without locks or were delegated. Each expires with its
  // request.
  std::deque<std::weak_ptr<const TxnFootprint>> unqueued_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
