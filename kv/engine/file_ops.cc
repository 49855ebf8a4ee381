#include "kv/engine/file_ops.h"

#include <algorithm>

#include "base/planted.h"
#include "kv/engine/engine_errors.h"

namespace flotilla::kv {
namespace {

// Calls `remove` with the path of each entry, then removes the directory itself.
template <class Remove>
Status RemoveDirectoryWith(rocksdb::Env& env, const std::string& path, Remove remove) {
  std::vector<std::string> names;
  const rocksdb::Status listed = ListDirectory(env, path, names);
  if (listed.IsNotFound() || listed.IsPathNotFound()) return absl::OkStatus();
  RETURN_IF_ERROR(FromRocks(listed, path));
  for (const std::string& name : names) RETURN_IF_ERROR(remove(path + "/" + name));
  return FromRocks(env.DeleteDir(path), path);
}

}  // namespace

bool PathExists(rocksdb::Env& env, const std::string& path) { return env.FileExists(path).ok(); }

StatusOr<bool> CheckPathExists(rocksdb::Env& env, const std::string& path) {
  const rocksdb::Status found = env.FileExists(path);
  if (found.IsNotFound()) return false;
  RETURN_IF_ERROR(FromRocks(found, path));
  return true;
}

Status RenamePath(rocksdb::Env& env, const std::string& from, const std::string& to) {
  return FromRocks(env.RenameFile(from, to), to);
}

Status WriteSyncedFile(rocksdb::Env& env, const std::string& path, const std::string& content) {
  return FromRocks(rocksdb::WriteStringToFile(&env, content, path, /*should_sync=*/true), path);
}

Status LinkOrCopy(rocksdb::Env& env, const std::string& from, const std::string& to,
                  std::uint64_t bytes_max) {
  if (from.ends_with(".sst") || from.ends_with(".blob")) {
    return FromRocks(env.LinkFile(from, to), to);
  }
  std::string content;
  RETURN_IF_ERROR(FromRocks(rocksdb::ReadFileToString(&env, from, &content), from));
  content.resize(std::min<std::size_t>(content.size(), bytes_max));
  return WriteSyncedFile(env, to, content);
}

Status SyncDirectory(rocksdb::Env& env, const std::string& path) {
  ASSIGN_OR_RETURN(const auto directory, OpenDirectory(env, path));
  return SyncDirectory(*directory, path);
}

StatusOr<std::unique_ptr<rocksdb::Directory>> OpenDirectory(rocksdb::Env& env,
                                                            const std::string& path) {
  std::unique_ptr<rocksdb::Directory> directory;
  RETURN_IF_ERROR(FromRocks(env.NewDirectory(path, &directory), path));
  return directory;
}

Status SyncDirectory(rocksdb::Directory& directory, const std::string& path) {
  if (Planted(Plant::kSnapshotNotSynced)) return absl::OkStatus();
  return FromRocks(directory.Fsync(), path);
}

rocksdb::Status ListDirectory(rocksdb::Env& env, const std::string& path,
                              std::vector<std::string>& names) {
  rocksdb::Status listed = env.GetChildren(path, &names);
  std::erase_if(names, [](const std::string& name) { return name == "." || name == ".."; });
  return listed;
}

Status RemoveFlatDirectory(rocksdb::Env& env, const std::string& path) {
  return RemoveDirectoryWith(
      env, path, [&](const std::string& file) { return FromRocks(env.DeleteFile(file), path); });
}

Status RemoveTree(rocksdb::Env& env, const std::string& path) {
  return RemoveDirectoryWith(env, path, [&](const std::string& inner) {
    bool is_directory = false;
    RETURN_IF_ERROR(FromRocks(env.IsDirectory(inner, &is_directory), inner));
    return is_directory ? RemoveFlatDirectory(env, inner) : FromRocks(env.DeleteFile(inner), inner);
  });
}

}  // namespace flotilla::kv
