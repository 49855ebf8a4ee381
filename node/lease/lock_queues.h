// LockQueues: named locks, built from leased keys. shard/api/leases.h describes the calls.
//
// Each contender has a key NAME/LEASE, and the key that was created first holds the lock. A key
// counts only while it is attached to that lease, because users' keys and restored ones may look
// the same. A waiter watches only the contender before it, so a release wakes one waiter.
//
// etcd's locks wait in the same queues. Their keys have no leading zeros, and keep their places
// when they are put again, which a keyspace with revisions can tell.
//
// Lease strand.
#pragma once

#include <atomic>
#include <cstddef>
#include <memory>
#include <string>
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
  struct Queued {
    std::string key;
    Timestamp version;
    // Without its value. The lease is zero if the key does not name the one that it is attached to.
    LockContender contender;
  };
  struct Queue {
    std::vector<Queued> keys = {};
    Timestamp as_of;
  };

  MonoTime StepDeadline() const;
  Task<Status> Enqueue(AcquireRequest request);
  Task<StatusOr<AcquireResult>> AwaitTurn(AcquireRequest request, MonoTime until,
                                          std::shared_ptr<Wait> wait);
  // The contenders in order, or with `all_keys`, all keys under NAME/. A timestamp of zero means
  // now.
  Task<StatusOr<Queue>> ReadQueue(LockName lock, bool all_keys, Timestamp as_of, MonoTime deadline);
  // Adds the rows that count to the queue.
  Task<Status> AddContenders(LockName lock, bool all_keys, std::vector<kv::ScanRow> rows,
                             Queue* queue, MonoTime deadline);
  // The first `count` contenders, with their values.
  Task<StatusOr<std::vector<LockContender>>> ReadFirst(kv::KeyspaceId keyspace, const Queue* queue,
                                                       std::size_t count, MonoTime deadline);
  // Decides the call of a contender that is first in the queue, or not in it.
  Task<StatusOr<AcquireResult>> Conclude(AcquireRequest request, std::string key, Queue queue);
  Task<StatusOr<AcquireResult>> GiveUp(kv::KeyspaceId keyspace, Queued own, Queue queue);
  // Whether the key had this version, and was deleted.
  Task<StatusOr<bool>> Remove(kv::KeyspaceId keyspace, std::string key, Timestamp version,
                              MonoTime deadline);
  // Returns when one of the keys has changed after `after`, at `until`, or for another reason.
  Task<Status> AwaitChange(std::vector<WatchRange> keys, Timestamp after, MonoTime until,
                           std::shared_ptr<Wait> wait);

  const World world_;
};

}  // namespace flotilla
