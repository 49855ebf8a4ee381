#include "shard/small_file.h"

#include <rocksdb/file_system.h>

#include <memory>
#include <utility>

#include "raft/log/io_status.h"

namespace flotilla {

StatusOr<std::optional<std::string>> ReadSmallFile(rocksdb::FileSystem& files,
                                                   const std::string& directory,
                                                   const std::string& name) {
  const std::string path = directory + "/" + name;
  const rocksdb::IOStatus exists = files.FileExists(path, rocksdb::IOOptions(), nullptr);
  if (exists.IsNotFound()) return std::optional<std::string>();
  RETURN_IF_ERROR(raft::log::FromIo(exists, path));
  std::string contents;
  RETURN_IF_ERROR(raft::log::FromIo(rocksdb::ReadFileToString(&files, path, &contents), path));
  return std::optional<std::string>(std::move(contents));
}

Status ReplaceSmallFile(rocksdb::FileSystem& files, const std::string& directory,
                        const std::string& name, const std::string& contents) {
  const std::string path = directory + "/" + name;
  const std::string temporary = path + ".new";
  RETURN_IF_ERROR(raft::log::FromIo(
      rocksdb::WriteStringToFile(&files, contents, temporary, /*should_sync=*/true), temporary));
  RETURN_IF_ERROR(
      raft::log::FromIo(files.RenameFile(temporary, path, rocksdb::IOOptions(), nullptr), path));
  return SyncNames(files, directory);
}

Status SyncNames(rocksdb::FileSystem& files, const std::string& directory) {
  const rocksdb::IOOptions io;
  std::unique_ptr<rocksdb::FSDirectory> handle;
  RETURN_IF_ERROR(
      raft::log::FromIo(files.NewDirectory(directory, io, &handle, nullptr), directory));
  return raft::log::FromIo(handle->Fsync(io, nullptr), directory);
}

}  // namespace flotilla
