// A state that may yet be lost, and the way back: see raft/ahead.h.
//
//   db/       what was applied, committed or not
//   base/     the committed state that it began with: a restart makes it db/ again
//   ahead     there was a base: entries of the log may have been answered
//
// Both names are durable before anything is applied that is not committed, and base/ goes, in one
// step, before `ahead`.

#include "kv/engine/inline_env.h"
#include "kv/store/store_impl.h"

namespace flotilla::kv {

Status StoreImpl::KeepBase() {
  RETURN_IF_ERROR(DropBase());  // what an earlier try may have left
  ASSIGN_OR_RETURN(const auto directory, OpenDirectory(options_.directory));
  ASSIGN_OR_RETURN(const raft::SnapshotInfo base, TakeFreshSnapshot());
  Status kept =
      FromRocks(rocksdb::WriteStringToFile(resources_.env, "", AheadPath(), /*should_sync=*/true),
                AheadPath());
  if (kept.ok()) {
    answered_ahead_.store(true);
    kept = FromRocks(resources_.env->RenameFile(base.directory, BasePath()), BasePath());
  }
  if (!kept.ok()) {
    DropSnapshot(base);
    return kept;
  }
  base_mark_ = base.mark;
  base_.store(base.mark.index.value());
  return SyncDirectory(*directory, options_.directory);
}

Status StoreImpl::LinkBase(const std::string& directory) const {
  rocksdb::Env& env = *resources_.env;
  std::vector<std::string> names;
  RETURN_IF_ERROR(FromRocks(env.GetChildren(BasePath(), &names), BasePath()));
  RETURN_IF_ERROR(FromRocks(env.CreateDir(directory), directory));
  for (const std::string& name : names) {
    if (name == "." || name == "..") continue;
    RETURN_IF_ERROR(LinkOrCopy(BasePath() + "/" + name, directory + "/" + name));
  }
  return SyncDirectory(directory);
}

Status StoreImpl::RestoreBase() {
  if (!Exists(BasePath())) return absl::OkStatus();
  const std::string old = DbPath() + ".old";
  if (Exists(DbPath())) {
    RETURN_IF_ERROR(RemoveFlatDirectory(old));
    RETURN_IF_ERROR(FromRocks(resources_.env->RenameFile(DbPath(), old), old));
    RETURN_IF_ERROR(SyncDirectory(options_.directory));
  }
  RETURN_IF_ERROR(FromRocks(resources_.env->RenameFile(BasePath(), DbPath()), DbPath()));
  RETURN_IF_ERROR(SyncDirectory(options_.directory));
  return RemoveFlatDirectory(old);
}

Status StoreImpl::FallBack() {
  if (base_.load() == 0) return absl::OkStatus();
  RETURN_IF_ERROR(CheckRoom(*resources_.env, DbPath(), kRoomToOpenBytes));
  std::unique_lock lock(database_mutex_);
  LetGoOfState();
  RETURN_IF_ERROR(RestoreBase());
  // An earlier attempt may have failed between its last rename and the sync.
  RETURN_IF_ERROR(SyncDirectory(options_.directory));
  RETURN_IF_ERROR(OpenAnew());
  base_.store(0);
  return absl::OkStatus();
}

Status StoreImpl::DropBase() {
  if (!answered_ahead_.load()) return absl::OkStatus();
  ASSIGN_OR_RETURN(const auto directory, OpenDirectory(options_.directory));
  if (Exists(BasePath())) {
    // What is left of it there goes at the next start.
    ASSIGN_OR_RETURN(const std::string gone, SnapshotPlace(base_mark_.index));
    RETURN_IF_ERROR(FromRocks(resources_.env->RenameFile(BasePath(), gone), gone));
    RETURN_IF_ERROR(SyncDirectory(*directory, options_.directory));
    base_.store(0);
    RemoveFlatDirectory(gone).IgnoreError();
  }
  RETURN_IF_ERROR(FromRocks(resources_.env->DeleteFile(AheadPath()), AheadPath()));
  answered_ahead_.store(false);
  return SyncDirectory(*directory, options_.directory);
}

}  // namespace flotilla::kv
