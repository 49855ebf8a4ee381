// LockQueues: named locks, built from leased keys. shard/api/leases.h describes the calls.
//
// Each contender has a key NAME/LEASE, and the key with the oldest version holds the lock. A key
// counts only while it is attached to that lease, because users' keys and restored ones may look
// the same. A waiter watches only the contender before it, so a release wakes one waiter.
//
// Lease strand.
#pragma once

#include <atomic>
#include <cstddef>
#include <memory>
#include <vector>

#include "base/task.h"
#include "node/lease/lease_store.h"
#include "node/lease/watch_queue.h"
#include "shard/api/feeds.h"
#include "shard/api/leases.h"

namespace flotilla {

class LockQueues {
 public:
  // The pointers outlive all tasks. The feeds stop before the tasks' scope does.
  struct World {
    const LocalClient* client = nullptr;
    Strand* strand = nullptr;
    Feeds* feeds = nullptr;
    LeaseStore* store = nullptr;
  };
  // Shared by a call of Acquire() and its caller. Any thread.
  struct Wait {
    void Cancel() {
      cancelled.store(true);
      queue->Interrupt();
    }

    const std::shared_ptr<WatchQueue> queue = std::make_shared<WatchQueue>();
    std::atomic<bool> cancelled{false};
  };

  explicit LockQueues(const World& world) : world_(world) {}

  Task<StatusOr<AcquireResult>> Acquire(AcquireRequest request, std::shared_ptr<Wait> wait);
  Task<StatusOr<bool>> Release(LockName lock, LeaseId lease, Timestamp token, MonoTime deadline);
  Task<StatusOr<LockQueue>> Describe(LockName lock, Timestamp as_of, MonoTime deadline);

 private:
  MonoTime StepDeadline() const;
  Task<Status> Enqueue(AcquireRequest request);
  // All contenders, without their values. A timestamp of zero means now.
  Task<StatusOr<LockQueue>> ReadQueue(LockName lock, Timestamp as_of, MonoTime deadline);
  // Adds the rows that are contenders to the queue.
  Task<Status> AddContenders(LockName lock, std::vector<kv::ScanRow> rows, LockQueue* queue,
                             MonoTime deadline);
  // Keeps the first `count` contenders, and adds their values.
  Task<Status> ReadValues(LockName lock, std::size_t count, LockQueue* queue, MonoTime deadline);
  // Decides the call of a contender that is first in the queue, or not in it.
  Task<StatusOr<AcquireResult>> Conclude(AcquireRequest request, LockQueue queue);
  Task<StatusOr<AcquireResult>> GiveUp(AcquireRequest request, LockQueue queue);
  // Returns when one of the keys has changed after `after`, at `until`, or for another reason.
  Task<Status> AwaitChange(std::vector<WatchRange> keys, Timestamp after, MonoTime until,
                           std::shared_ptr<Wait> wait);

  const World world_;
};

}  // namespace flotilla
