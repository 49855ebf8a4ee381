// The rows of @leases that list the live leases of an account (LeaseInfo::account). Each is written
// and deleted together with its lease's state row.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "base/task.h"
#include "shard/api/leases.h"
#include "shard/local/local_client.h"

namespace flotilla {

// `leases` is the id of @leases.
Task<StatusOr<std::uint64_t>> CountLeasesOfAccount(const LocalClient* client, kv::KeyspaceId leases,
                                                   std::uint64_t account, MonoTime deadline);
// The first `limit` ids above `after`, in ascending order.
Task<StatusOr<std::vector<LeaseId>>> ListLeasesOfAccount(const LocalClient* client,
                                                         kv::KeyspaceId leases,
                                                         std::uint64_t account, LeaseId after,
                                                         std::size_t limit, MonoTime deadline);
// Ends them all. The lease monitors delete their remaining rows.
Task<Status> EndLeasesOfAccount(const LocalClient* client, std::uint64_t account);

}  // namespace flotilla
