#include "shard/data_directory.h"

#include <rocksdb/file_system.h>
#include <spdlog/fmt/fmt.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cstring>

#include "raft/log/io_status.h"

namespace flotilla {
namespace {

// Behind the name of a group that is being removed.
constexpr std::string_view kGone = ".gone";

using raft::log::FromIo;

// RocksDB tells these apart by their text only.
bool Refused(const rocksdb::IOStatus& status) {
  const std::string text = status.ToString();
  return text.ends_with(std::strerror(EACCES)) || text.ends_with(std::strerror(EROFS));
}

// Of what is made when a node starts: the first to notice whose directory it is.
Status FromMaking(const rocksdb::IOStatus& status, std::string_view path) {
  if (status.ok() || !Refused(status)) return FromIo(status, path);
  return Error(Reason::kBadRequest,
               fmt::format("{} is not writable by uid {}: give the data directory to that user "
                           "(`chown -R`), have its disk mounted for writing, or choose another "
                           "--data-dir ({})",
                           path, geteuid(), status.ToString()));
}

}  // namespace

StatusOr<std::unique_ptr<DataDirectory>> DataDirectory::Open(
    std::shared_ptr<rocksdb::FileSystem> files, const std::string& path) {
  const rocksdb::IOOptions io;
  std::unique_ptr<DataDirectory> directory(new DataDirectory(std::move(files), path));
  RETURN_IF_ERROR(FromMaking(directory->files_->CreateDirIfMissing(path, io, nullptr), path));
  RETURN_IF_ERROR(
      FromMaking(directory->files_->CreateDirIfMissing(directory->groups(), io, nullptr),
                 directory->groups()));
  // The names themselves must be durable before anything below them counts as such.
  const std::size_t slash = path.find_last_of('/');
  const std::string parent = slash == std::string::npos ? "." : path.substr(0, slash + 1);
  for (const std::string& synced : {parent, path}) {
    std::unique_ptr<rocksdb::FSDirectory> handle;
    RETURN_IF_ERROR(FromIo(directory->files_->NewDirectory(synced, io, &handle, nullptr), synced));
    RETURN_IF_ERROR(FromIo(handle->Fsync(io, nullptr), synced));
  }
  const std::string lock = path + "/LOCK";
  const rocksdb::IOStatus locked =
      directory->files_->LockFile(lock, io, &directory->lock_, nullptr);
  if (Refused(locked)) return FromMaking(locked, lock);
  if (!locked.ok()) {
    return Error(Reason::kBadRequest,
                 fmt::format("{} cannot be locked: another kvd may be running on this data "
                             "directory; stop it, or choose another --data-dir ({})",
                             lock, locked.ToString()));
  }
  return directory;
}

DataDirectory::~DataDirectory() {
  if (lock_ != nullptr)
    files_->UnlockFile(lock_, rocksdb::IOOptions(), nullptr).PermitUncheckedError();
}

std::string DataDirectory::group(GroupId group) const {
  return fmt::format("{}/{}", groups(), group.value());
}

std::string DataDirectory::incoming(GroupId group) const {
  return fmt::format("{}/incoming", this->group(group));
}

StatusOr<std::optional<Identity>> DataDirectory::LoadIdentity() const {
  return flotilla::LoadIdentity(*files_, path_);
}

Status DataDirectory::StoreIdentity(const Identity& identity) const {
  return flotilla::StoreIdentity(*files_, path_, identity);
}

StatusOr<std::vector<GroupId>> DataDirectory::ListGroups() const {
  std::vector<std::string> names;
  RETURN_IF_ERROR(
      FromIo(files_->GetChildren(groups(), rocksdb::IOOptions(), &names, nullptr), groups()));
  std::vector<GroupId> ids;
  for (const std::string& name : names) {
    std::uint64_t id = 0;
    const auto [end, error] = std::from_chars(name.data(), name.data() + name.size(), id);
    if (error == std::errc() && end == name.data() + name.size()) ids.push_back(GroupId(id));
  }
  std::sort(ids.begin(), ids.end());
  return ids;
}

StatusOr<std::uint64_t> DataDirectory::FreeBytes() const {
  std::uint64_t bytes = 0;
  RETURN_IF_ERROR(
      FromIo(files_->GetFreeSpace(path_, rocksdb::IOOptions(), &bytes, nullptr), path_));
  return bytes;
}

StatusOr<bool> DataDirectory::HasFiles(const std::string& folder) const {
  std::vector<std::string> names;
  const rocksdb::IOStatus listed =
      files_->GetChildren(folder, rocksdb::IOOptions(), &names, nullptr);
  if (listed.IsNotFound() || listed.IsPathNotFound()) return false;
  RETURN_IF_ERROR(FromIo(listed, folder));
  return std::any_of(names.begin(), names.end(),
                     [](const std::string& name) { return name != "." && name != ".."; });
}

Status DataDirectory::RemoveTree(const std::string& path) const {
  const rocksdb::IOOptions io;
  std::vector<std::string> names;
  const rocksdb::IOStatus listed = files_->GetChildren(path, io, &names, nullptr);
  if (listed.IsNotFound() || listed.IsPathNotFound()) return absl::OkStatus();
  RETURN_IF_ERROR(FromIo(listed, path));
  for (const std::string& name : names) {
    if (name == "." || name == "..") continue;
    const std::string child = path + "/" + name;
    bool is_directory = false;
    RETURN_IF_ERROR(FromIo(files_->IsDirectory(child, io, &is_directory, nullptr), child));
    if (is_directory) {
      RETURN_IF_ERROR(RemoveTree(child));
    } else {
      RETURN_IF_ERROR(FromIo(files_->DeleteFile(child, io, nullptr), child));
    }
  }
  return FromIo(files_->DeleteDir(path, io, nullptr), path);
}

Status DataDirectory::RemoveUnfounded() const {
  RETURN_IF_ERROR(RemoveTree(wal()));
  RETURN_IF_ERROR(RemoveTree(groups()));
  const rocksdb::IOOptions io;
  RETURN_IF_ERROR(FromIo(files_->CreateDirIfMissing(groups(), io, nullptr), groups()));
  std::unique_ptr<rocksdb::FSDirectory> handle;
  RETURN_IF_ERROR(FromIo(files_->NewDirectory(path_, io, &handle, nullptr), path_));
  return FromIo(handle->Fsync(io, nullptr), path_);
}

Status DataDirectory::SyncGroups() const {
  const rocksdb::IOOptions io;
  std::unique_ptr<rocksdb::FSDirectory> handle;
  RETURN_IF_ERROR(FromIo(files_->NewDirectory(groups(), io, &handle, nullptr), groups()));
  return FromIo(handle->Fsync(io, nullptr), groups());
}

Status DataDirectory::RemoveGroup(GroupId id) const {
  const std::string gone = group(id) + std::string(kGone);
  RETURN_IF_ERROR(RemoveTree(gone));
  // An earlier try may have come this far.
  if (files_->FileExists(group(id), rocksdb::IOOptions(), nullptr).IsNotFound()) {
    return SyncGroups();
  }
  RETURN_IF_ERROR(FromIo(files_->RenameFile(group(id), gone, rocksdb::IOOptions(), nullptr), gone));
  RETURN_IF_ERROR(SyncGroups());
  return RemoveTree(gone);
}

Status DataDirectory::RemoveLeavings() const {
  std::vector<std::string> names;
  RETURN_IF_ERROR(
      FromIo(files_->GetChildren(groups(), rocksdb::IOOptions(), &names, nullptr), groups()));
  for (const std::string& name : names) {
    if (name.ends_with(kGone)) RETURN_IF_ERROR(RemoveTree(groups() + "/" + name));
  }
  return absl::OkStatus();
}

Status DataDirectory::MakeGroup(GroupId id) const {
  const rocksdb::IOOptions io;
  const std::string path = group(id);
  RETURN_IF_ERROR(FromIo(files_->CreateDirIfMissing(path, io, nullptr), path));
  return SyncGroups();
}

}  // namespace flotilla
