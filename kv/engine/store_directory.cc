#include "kv/engine/store_directory.h"

#include <vector>

#include "base/planted.h"
#include "kv/engine/engine_errors.h"
#include "kv/engine/file_ops.h"

namespace flotilla::kv {

Status StoreDirectory::Create() const { return FromRocks(env_.CreateDirIfMissing(root_), root_); }

Status StoreDirectory::Sync() const { return SyncDirectory(env_, root_); }

Status StoreDirectory::FinishInterruptedInstall() const {
  if (Planted(Plant::kInstallHalfRenamed)) return absl::OkStatus();
  for (const std::string& candidate : {staged(), replaced()}) {
    if (PathExists(env_, db_) || !PathExists(env_, candidate)) continue;
    RETURN_IF_ERROR(RenamePath(env_, candidate, db_));
    RETURN_IF_ERROR(Sync());
  }
  RETURN_IF_ERROR(RemoveFlatDirectory(env_, staged()));
  RETURN_IF_ERROR(RemoveReplacedDatabase());
  RETURN_IF_ERROR(RemoveTree(env_, child()));
  RETURN_IF_ERROR(RemoveTree(env_, taking()));
  // A checkpoint serves one transfer of one process.
  std::vector<std::string> names;
  if (ListDirectory(env_, checkpoints(), names).ok()) {
    for (const std::string& name : names) {
      RETURN_IF_ERROR(RemoveFlatDirectory(env_, checkpoints() + "/" + name));
    }
  }
  // A partly received snapshot is useless too. If a new transfer has begun by now, it restarts.
  RemoveFlatDirectory(env_, root_ + "/incoming").IgnoreError();
  return absl::OkStatus();
}

StatusOr<bool> StoreDirectory::StageSnapshot(const std::string& received) const {
  if (PathExists(env_, received)) {
    RETURN_IF_ERROR(RemoveFlatDirectory(env_, staged()));
    RETURN_IF_ERROR(RenamePath(env_, received, staged()));
  }
  RETURN_IF_ERROR(Sync());
  return PathExists(env_, staged());
}

Status StoreDirectory::ActivateSnapshot() const { return ReplaceDatabaseWith(staged()); }

Status StoreDirectory::RemoveReplacedDatabase() const {
  return RemoveFlatDirectory(env_, replaced());
}

Status StoreDirectory::RestoreBase() const {
  if (!PathExists(env_, base())) return absl::OkStatus();
  RETURN_IF_ERROR(ReplaceDatabaseWith(base()));
  return RemoveReplacedDatabase();
}

Status StoreDirectory::ReplaceDatabaseWith(const std::string& directory) const {
  if (PathExists(env_, db_)) {
    RETURN_IF_ERROR(RemoveReplacedDatabase());
    RETURN_IF_ERROR(RenamePath(env_, db_, replaced()));
    RETURN_IF_ERROR(Sync());
  }
  RETURN_IF_ERROR(RenamePath(env_, directory, db_));
  return Sync();
}

}  // namespace flotilla::kv
