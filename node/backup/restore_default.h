// The steps of a restore that `default` needs, because it always exists and cannot be dropped.
//
// Backup strand.
#pragma once

#include <string>
#include <vector>

#include "node/backup/cluster_access.h"

namespace flotilla {

bool NamesDefault(const std::vector<std::string>& names);
// KEYSPACE_EXISTS if it has keys.
Task<Status> CheckDefaultIsEmpty(ClusterAccess* cluster, BackupOperation* operation);
// Whether its shards can prove that it has had no key until then. Otherwise a replica may have
// tombstones, which would hide older versions.
Task<StatusOr<bool>> DefaultWasAlwaysEmpty(ClusterAccess* cluster, BackupOperation* operation,
                                           Timestamp until);
// Undoes a restore job that is being cancelled, and ends it. It can be repeated.
Task<Status> RollBackRestore(ClusterAccess* cluster, BackupOperation* operation, JobRecord job);

}  // namespace flotilla
