#include "shard/datadir/small_file.h"

#include <rocksdb/file_system.h>

#include <memory>
#include <utility>

#include "base/coding.h"
#include "base/crc32c.h"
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

std::string WithChecksum(std::string body) {
  AppendFixed32(body, Crc32c(body));
  return body;
}

std::optional<std::string_view> WithoutChecksum(std::string_view bytes) {
  constexpr std::size_t kChecksumBytes = 4;
  if (bytes.size() < kChecksumBytes) return std::nullopt;
  const std::string_view body = bytes.substr(0, bytes.size() - kChecksumBytes);
  if (LoadFixed32(bytes.data() + body.size()) != Crc32c(body)) return std::nullopt;
  return body;
}

Status SyncNames(rocksdb::FileSystem& files, const std::string& directory) {
  const rocksdb::IOOptions io;
  std::unique_ptr<rocksdb::FSDirectory> handle;
  RETURN_IF_ERROR(
      raft::log::FromIo(files.NewDirectory(directory, io, &handle, nullptr), directory));
  return raft::log::FromIo(handle->Fsync(io, nullptr), directory);
}

}  // namespace flotilla
