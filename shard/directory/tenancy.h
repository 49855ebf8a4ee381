// What the directory says about tenants and quotas, and the edits of a keyspace's use. The
// functions are pure. node/auth/policy_edits.h changes the tenants' roles and users.
#pragma once

#include <cstdint>
#include <string_view>

#include "shard/api/leases.h"
#include "shard/directory/edits.h"

namespace flotilla {

// VERSION_MISMATCH before cluster version 21.
Status CheckTenantsVersion(const DirectoryImage& image);
// The same unless the quota is empty, and BAD_REQUEST if it is out of bounds.
Status CheckQuota(const DirectoryImage& image, const Quota& quota);

// Whether a tenant has this name. Its keyspace need not exist.
bool IsTenant(const DirectoryImage& image, std::string_view name);
// Whether a keyspace that was made for a tenant has this name. It may be in a replacement.
bool HasTenantKeyspace(const DirectoryImage& image, std::string_view name);
// For the next keyspace that is created. It derives from the policy's secret, and from `seed`.
LeaseSpace NewLeaseSpace(const DirectoryImage& image, std::uint64_t seed = 0);
// Whether a keyspace other than `except` has the space. Dropped ones count only `with_dropped`.
bool IsLeaseSpaceInUse(const DirectoryImage& image, LeaseSpace space, kv::KeyspaceId except,
                       bool with_dropped = false);
// The account and the quota of a lease that is granted for the keyspace. Only tenants and
// keyspaces with a quota of leases have an account, because it costs a row for each lease.
LeaseInfo LeaseFor(const KeyspaceDescriptor& keyspace);

// Whether the nodes count its requests and watches.
inline bool IsMetered(const KeyspaceDescriptor& keyspace) {
  return keyspace.lease_space || !keyspace.quota.empty();
}
std::uint64_t UsedBytes(const KeyspaceDescriptor& keyspace);
inline bool IsAtByteQuota(const KeyspaceDescriptor& keyspace) {
  return keyspace.quota.bytes != 0 && UsedBytes(keyspace) >= keyspace.quota.bytes;
}
// The keyspace with a new measurement of one shard. The sum stays about right through splits and
// merges, whichever shard is measured first.
KeyspaceDescriptor WithShardUse(const DirectoryImage& image, KeyspaceDescriptor keyspace,
                                const ShardDescriptor& shard, std::uint64_t bytes);

}  // namespace flotilla
