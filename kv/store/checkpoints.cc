#include "kv/store/checkpoints.h"

#include <fmt/format.h>

#include <algorithm>
#include <vector>

#include "kv/engine/file_ops.h"

namespace flotilla::kv {
namespace {

Status CopyCheckpoint(rocksdb::Env& env, const std::string& from, const std::string& to) {
  std::vector<std::string> names;
  RETURN_IF_ERROR(FromRocks(ListDirectory(env, from, names), from));
  RETURN_IF_ERROR(FromRocks(env.CreateDir(to), to));
  for (const std::string& name : names) {
    RETURN_IF_ERROR(LinkOrCopy(env, from + "/" + name, to + "/" + name));
  }
  return SyncDirectory(env, to);
}

Status ListSnapshotFiles(rocksdb::Env& env, raft::SnapshotInfo& snapshot) {
  std::vector<rocksdb::Env::FileAttributes> files;
  RETURN_IF_ERROR(
      FromRocks(env.GetChildrenFileAttributes(snapshot.directory, &files), snapshot.directory));
  for (const rocksdb::Env::FileAttributes& file : files) {
    if (file.name == "." || file.name == "..") continue;
    snapshot.files.push_back({.name = file.name, .bytes = file.size_bytes});
  }
  std::ranges::sort(snapshot.files, {}, &raft::SnapshotFile::name);
  return absl::OkStatus();
}

}  // namespace

void Checkpoints::LoadAheadMarker() {
  answered_ahead_.store(PathExists(engine_.env(), engine_.directory().ahead()));
}

StatusOr<std::string> Checkpoints::NewCheckpointPath(raft::Index index) {
  const std::string checkpoints = engine_.directory().checkpoints();
  RETURN_IF_ERROR(FromRocks(engine_.env().CreateDirIfMissing(checkpoints), checkpoints));
  return fmt::format("{}/{}-{}", checkpoints, index.value(), ++paths_used_);
}

StatusOr<raft::SnapshotInfo> Checkpoints::CheckpointCurrentState() {
  RETURN_IF_ERROR(engine_.CheckOpenOnStrand());
  RETURN_IF_ERROR(flusher_.FlushAndWait());
  raft::SnapshotInfo snapshot;
  snapshot.mark = applied_.mark();
  ASSIGN_OR_RETURN(snapshot.directory, NewCheckpointPath(snapshot.mark.index));
  RETURN_IF_ERROR(engine_.Checkpoint(snapshot.directory));
  return snapshot;
}

StatusOr<raft::SnapshotInfo> Checkpoints::TakeSnapshot() {
  raft::SnapshotInfo snapshot;
  Status made;
  if (engine_.flushes().base()) {
    snapshot.mark = base_mark_;
    ASSIGN_OR_RETURN(snapshot.directory, NewCheckpointPath(snapshot.mark.index));
    made = CopyCheckpoint(engine_.env(), engine_.directory().base(), snapshot.directory);
  } else {
    ASSIGN_OR_RETURN(snapshot, CheckpointCurrentState());
  }
  if (made.ok()) made = ListSnapshotFiles(engine_.env(), snapshot);
  if (made.ok()) return snapshot;
  DropSnapshot(snapshot);
  return made;
}

void Checkpoints::DropSnapshot(const raft::SnapshotInfo& snapshot) const {
  // What cannot be removed now is removed at the next start.
  RemoveFlatDirectory(engine_.env(), snapshot.directory).IgnoreError();
}

Status Checkpoints::KeepBase() {
  rocksdb::Env& env = engine_.env();
  const StoreDirectory& directory = engine_.directory();
  RETURN_IF_ERROR(DropBase());  // an earlier attempt may have left one
  ASSIGN_OR_RETURN(const auto root, OpenDirectory(env, directory.root()));
  ASSIGN_OR_RETURN(const raft::SnapshotInfo base, CheckpointCurrentState());
  Status kept = WriteSyncedFile(env, directory.ahead(), "");
  if (kept.ok()) {
    answered_ahead_.store(true);
    kept = RenamePath(env, base.directory, directory.base());
  }
  if (!kept.ok()) {
    DropSnapshot(base);
    return kept;
  }
  base_mark_ = base.mark;
  engine_.flushes().set_base(base.mark.index);
  return SyncDirectory(*root, directory.root());
}

Status Checkpoints::DropBase() {
  if (!answered_ahead()) return absl::OkStatus();
  rocksdb::Env& env = engine_.env();
  const StoreDirectory& directory = engine_.directory();
  ASSIGN_OR_RETURN(const auto root, OpenDirectory(env, directory.root()));
  if (PathExists(env, directory.base())) {
    ASSIGN_OR_RETURN(const std::string discarded, NewCheckpointPath(base_mark_.index));
    RETURN_IF_ERROR(RenamePath(env, directory.base(), discarded));
    RETURN_IF_ERROR(SyncDirectory(*root, directory.root()));
    engine_.flushes().set_base(raft::Index());
    RemoveFlatDirectory(env, discarded).IgnoreError();
  }
  RETURN_IF_ERROR(FromRocks(env.DeleteFile(directory.ahead()), directory.ahead()));
  answered_ahead_.store(false);
  return SyncDirectory(*root, directory.root());
}

}  // namespace flotilla::kv
