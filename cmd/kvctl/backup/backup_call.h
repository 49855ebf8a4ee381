// Runs a backup or restore on the cluster, and serves the node's requests for local files.
#pragma once

#include <functional>

#include "cmd/kvctl/backup/location.h"
#include "cmd/kvctl/cli/session.h"
#include "flotilla/v1/backup.pb.h"

namespace flotilla::kvctl {

// Fills in the location of `request`. If the node fails, it resumes the job on another. It sends
// kvctl's S3 credentials only if the node has none. `on_progress` runs on the calling thread.
Status RunBackupCall(Session& session, Location& location, v1::BackupClientMessage request,
                     const std::function<void(const v1::BackupProgress&)>& on_progress);

}  // namespace flotilla::kvctl
