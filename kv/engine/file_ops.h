// File and directory operations on RocksDB's environment, with errors classified by FromRocks().
#pragma once

#include <rocksdb/env.h>

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "base/status.h"

namespace flotilla::kv {

// False if the path does not exist, and also if that cannot be determined.
bool PathExists(rocksdb::Env& env, const std::string& path);
// False only if the path does not exist. Any other failure is an error.
StatusOr<bool> CheckPathExists(rocksdb::Env& env, const std::string& path);

// Does not sync. An error names `to`.
Status RenamePath(rocksdb::Env& env, const std::string& from, const std::string& to);
// Creates or replaces the file and syncs its content, but not its name.
Status WriteSyncedFile(rocksdb::Env& env, const std::string& path, const std::string& content);
// Hard-links a table or blob file, which never changes. Copies any other file, up to `bytes_max`.
Status LinkOrCopy(rocksdb::Env& env, const std::string& from, const std::string& to,
                  std::uint64_t bytes_max = UINT64_MAX);

Status SyncDirectory(rocksdb::Env& env, const std::string& path);
// The same in two steps, where a lack of file descriptors must not come between a change and its
// sync.
StatusOr<std::unique_ptr<rocksdb::Directory>> OpenDirectory(rocksdb::Env& env,
                                                            const std::string& path);
Status SyncDirectory(rocksdb::Directory& directory, const std::string& path);

// The names in a directory, without "." and "..".
rocksdb::Status ListDirectory(rocksdb::Env& env, const std::string& path,
                              std::vector<std::string>& names);
// Removes a directory that holds only files. OK if it does not exist.
Status RemoveFlatDirectory(rocksdb::Env& env, const std::string& path);
// Removes a directory that holds files and flat directories. OK if it does not exist.
Status RemoveTree(rocksdb::Env& env, const std::string& path);

}  // namespace flotilla::kv
