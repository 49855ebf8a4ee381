// LeasedWrite: runs a write with leases as one log entry, if one shard holds all its keys.
//
//   register the shard's span with each lease ──▶ one command ──▶ the shard attaches the keys
//                     ▲                                │
//                     └──── the registration is stale ─┘
//
// On the strand of its scope.
#pragma once

#include <optional>

#include "base/task.h"
#include "shard/api/gateway.h"
#include "shard/txn/lease_registrations.h"

namespace flotilla {

class LeasedWrite {
 public:
  // The pointers outlive its tasks.
  LeasedWrite(const LocalClient* client, Transactions* transactions, TaskScope* scope)
      : client_(client), registrations_(client, transactions, scope) {}

  // Returns nothing if the write has to run as a SpanningWrite. A branching command cannot, and
  // fails with BATCH_TOO_LARGE instead.
  Task<std::optional<GatewayAnswer>> Run(WriteCall write, MonoTime deadline);

 private:
  // Sets `registered_at` of the puts with leases, to later timestamps than they have.
  Task<Status> Register(std::shared_ptr<const DirectoryImage> image, kv::CommandView* command,
                        MonoTime deadline);

  const LocalClient* const client_;
  LeaseRegistrations registrations_;
};

}  // namespace flotilla
