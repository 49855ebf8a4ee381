// Converts the messages of flotilla.v1.Backups, and checks their limits.
#pragma once

#include "flotilla/v1/backup.pb.h"
#include "node/backup/backups.h"

namespace flotilla {

// The caller adds the client's store if the location is not in S3.
StatusOr<BackupRequest> Decode(const v1::CreateBackup& message);
StatusOr<RestoreRequest> Decode(const v1::RestoreBackup& message);
void Encode(const BackupProgress& progress, v1::BackupProgress& out);

}  // namespace flotilla
