// Reads the attachments of a lease.
//
// One transaction writes a key and its attachment row, so the key is attached exactly as long as
// both have the same version. Any later write of the key leaves a stale row. A command needs no
// such row: its version names the lease, and its shard has an index (kv/apply/lease_index.h).
#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "base/task.h"
#include "shard/api/leases.h"
#include "shard/local/local_client.h"

namespace flotilla {

struct Attachment {
  // The row in @leases and its version, if a transaction has attached the key.
  std::string row;
  Timestamp version;
  LeasedKey target;
  // Set by FindStale(): the key's version, or zero if the key is not attached.
  Timestamp key_version = {};

  bool stale() const { return !key_version; }
};

class AttachmentReader {
 public:
  // `reader` is the transaction that holds locks while it reads, if there is one.
  AttachmentReader(const LocalClient* client, kv::KeyspaceId leases, Timestamp as_of,
                   MonoTime deadline, LockOwner reader = {})
      : client_(client), leases_(leases), as_of_(as_of), deadline_(deadline), reader_(reader) {}

  // The rows in [start, end), or the first `limit` of them.
  Task<StatusOr<std::vector<Attachment>>> Read(std::string start, std::string end,
                                               std::size_t limit) const;
  // Reads the attached keys, and marks the stale rows. It reorders them by keyspace and key. Of two
  // for one key, one is stale.
  Task<Status> FindStale(LeaseId lease, std::vector<Attachment>* attachments) const;

 private:
  const LocalClient* const client_;
  const kv::KeyspaceId leases_;
  const Timestamp as_of_;
  const MonoTime deadline_;
  const LockOwner reader_;
};

}  // namespace flotilla
