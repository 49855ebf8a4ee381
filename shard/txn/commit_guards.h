// CommitGuards: adds a fence and the attachments to leases (shard/api/write_guards.h) to a commit.
//
// It reads the fence's key and the leases' state rows, and has the commit check their versions at
// any isolation level. If one changes meanwhile, the commit conflicts, and its next attempt fails
// here.
//
// On the strand of its scope.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/task.h"
#include "shard/api/write_guards.h"
#include "shard/txn/attachments.h"
#include "shard/txn/calls.h"
#include "shard/txn/plan.h"

namespace flotilla {

// Whether the key and the put allow a lease.
Status CheckLeasable(const WriteBuffer::Key& key, const WriteBuffer::Write& write,
                     const DirectoryImage& image);

class CommitGuards {
 public:
  static bool AreNeeded(const std::optional<Fence>& fence, const CommitRequest& request);

  // It reads as of `now`, a fresh timestamp. `reader` is the transaction if it holds locks, so that
  // deadlock detection sees these reads wait. The pointers outlive its tasks.
  CommitGuards(TxnCalls* calls, CommitRequest* request, Timestamp now, MonoTime deadline,
               LockOwner reader = {})
      : calls_(calls), request_(request), now_(now), deadline_(deadline), reader_(reader) {}

  // LOCK_LOST, LEASE_NOT_FOUND, BATCH_TOO_LARGE, BAD_REQUEST, KEY_TOO_LARGE, or a read's error.
  // The transaction has read the state rows of the `live` leases, and its commit checks them.
  Task<Status> Add(std::optional<Fence> fence, std::set<LeaseId> live = {});

 private:
  // The keys that the commit attaches.
  using Attached = std::vector<const WriteBuffer::Key*>;

  StatusOr<std::map<LeaseId, Attached>> NewAttachments() const;
  Task<StatusOr<kv::GetResult>> Read(kv::KeyspaceId keyspace, std::string key);
  // `leases` is absent if no lease was ever granted.
  Task<Status> AddFence(Fence fence, std::optional<kv::KeyspaceId> leases);
  Task<Status> CheckLive(kv::KeyspaceId leases, LeaseId lease);
  // Now and then removes stale rows from a bucket of the lease, in proportion to the `added` rows.
  Task<Status> Sweep(kv::KeyspaceId leases, LeaseId lease, std::uint32_t bucket, std::size_t added);

  TxnCalls* const calls_;
  CommitRequest* const request_;
  const Timestamp now_;
  const MonoTime deadline_;
  const LockOwner reader_;
  std::size_t swept_ = 0;
};

}  // namespace flotilla
