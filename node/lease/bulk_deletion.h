// Deletes keys of a lease that has too many for one transaction.
#pragma once

#include <vector>

#include "base/task.h"
#include "shard/local/local_client.h"
#include "shard/txn/attachments.h"

namespace flotilla {

// Deletes the keys, and then their rows in `leases`, with several writes. The attachments must be
// as FindStale() leaves them. It stops with CONDITION_FAILED if a key or row has changed since.
Task<Status> DeleteInBulk(const LocalClient* client, kv::KeyspaceId leases,
                          std::vector<Attachment> attachments, MonoTime deadline);

}  // namespace flotilla
