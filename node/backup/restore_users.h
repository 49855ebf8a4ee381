// Restores the users and roles of a backup. It is one edit of the directory, and needs no job.
// Backup strand.
#pragma once

#include "base/task.h"
#include "node/backup/cluster_access.h"

namespace flotilla {

// BACKUP_NOT_FOUND if no backup up to the request's time has users.
Task<Status> RestoreUsers(ClusterAccess* cluster, BackupOperation* operation,
                          RestoreRequest request);

}  // namespace flotilla
