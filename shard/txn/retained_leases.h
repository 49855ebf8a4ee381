// The keys of a retained keyspace (shard/directory/keyspace_lifecycle.h) cannot be deleted. A lease
// that ends therefore leaves its rows about them in @leases, and is ended again when the keyspace
// is undropped or purged.
#pragma once

#include "base/task.h"
#include "shard/api/leases.h"
#include "shard/local/local_client.h"

namespace flotilla {

// Finds the rows to leave. One object serves one pass over a lease's rows.
class RetainedRows {
 public:
  RetainedRows(const LocalClient* client, MonoTime deadline)
      : client_(client), deadline_(deadline) {}

  // By this node's copy of the directory.
  bool MayLeave(kv::KeyspaceId keyspace) const;
  // True only if the keyspace was still retained at some time during this pass.
  Task<StatusOr<bool>> Leaves(kv::KeyspaceId keyspace);

 private:
  const LocalClient* const client_;
  const MonoTime deadline_;
  bool refreshed_ = false;
};

// The command that makes the monitors look at an ended lease's rows again. Its condition fails if
// the lease lives.
Bytes EncodeEndingAgain(kv::KeyspaceId leases, LeaseId lease);

// Does that for all ended leases with rows about the keyspace, which must no longer be retained.
Task<Status> EndLeasesAgain(const LocalClient* client, kv::KeyspaceId keyspace);

}  // namespace flotilla
