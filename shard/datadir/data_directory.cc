#include "shard/datadir/data_directory.h"

#include <rocksdb/file_system.h>
#include <spdlog/fmt/fmt.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cstring>

#include "raft/log/io_status.h"
#include "raft/log/segment_files.h"
#include "shard/datadir/small_file.h"

namespace flotilla {
namespace {

// Behind the name of a group that is being removed.
constexpr std::string_view kGone = ".gone";
// The root of a file system has it, and only root may open it.
constexpr std::string_view kLostAndFound = "lost+found";

using raft::log::FromIo;

// RocksDB tells these apart by their text only.
bool Refused(const rocksdb::IOStatus& status) {
  const std::string text = status.ToString();
  return text.ends_with(std::strerror(EACCES)) || text.ends_with(std::strerror(EROFS));
}

// Of what is made when a node starts: the first to notice whose directory it is.
Status FromMaking(const rocksdb::IOStatus& status, std::string_view path) {
  if (status.ok() || !Refused(status)) return FromIo(status, path);
  return Error(
      Reason::kBadRequest,
      fmt::format("{} is not writable by uid {}: make that user the owner of the data directory "
                  "(`chown -R`), mount its disk read-write, or choose another --data-dir ({})",
                  path, geteuid(), status.ToString()));
}

}  // namespace

StatusOr<std::unique_ptr<DataDirectory>> DataDirectory::Open(
    std::shared_ptr<rocksdb::FileSystem> files, const std::string& path,
    std::uint64_t reserve_bytes) {
  const rocksdb::IOOptions io;
  std::unique_ptr<DataDirectory> directory(
      new DataDirectory(std::move(files), path, reserve_bytes));
  RETURN_IF_ERROR(FromMaking(directory->files_->CreateDirIfMissing(path, io, nullptr), path));
  RETURN_IF_ERROR(
      FromMaking(directory->files_->CreateDirIfMissing(directory->groups(), io, nullptr),
                 directory->groups()));
  // The names themselves must be durable before anything below them counts as such.
  const std::size_t slash = path.find_last_of('/', path.find_last_not_of('/'));
  const std::string parent = slash == std::string::npos ? "." : path.substr(0, slash + 1);
  std::unique_ptr<rocksdb::FSDirectory> handle;
  // Only a directory that may be listed can be synced. Under any other parent, an administrator
  // has normally created the data directory.
  if (const rocksdb::IOStatus opened =
          directory->files_->NewDirectory(parent, io, &handle, nullptr);
      !Refused(opened)) {
    RETURN_IF_ERROR(FromIo(opened, parent));
    RETURN_IF_ERROR(FromIo(handle->Fsync(io, nullptr), parent));
  }
  RETURN_IF_ERROR(SyncNames(*directory->files_, path));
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
  for (rocksdb::FileLock* lock : {log_lock_, lock_}) {
    if (lock != nullptr) {
      files_->UnlockFile(lock, rocksdb::IOOptions(), nullptr).PermitUncheckedError();
    }
  }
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

StatusOr<std::uint64_t> DataDirectory::FreeBytes(bool* of_wal) const {
  const rocksdb::IOOptions io;
  std::uint64_t bytes = 0;
  RETURN_IF_ERROR(FromIo(files_->GetFreeSpace(path_, io, &bytes, nullptr), path_));
  // A small disk for the log must not make the node look small to the balancer.
  std::uint64_t wal_bytes = 0;
  const bool wal_is_low = reserve_bytes_ > 0 && bytes >= reserve_bytes_ &&
                          files_->GetFreeSpace(wal(), io, &wal_bytes, nullptr).ok() &&
                          wal_bytes < reserve_bytes_;
  if (of_wal != nullptr) *of_wal = wal_is_low;
  return wal_is_low ? wal_bytes : bytes;
}

StatusOr<std::vector<std::string>> DataDirectory::List(const std::string& folder) const {
  std::vector<std::string> names;
  const rocksdb::IOStatus listed =
      files_->GetChildren(folder, rocksdb::IOOptions(), &names, nullptr);
  if (listed.IsNotFound() || listed.IsPathNotFound()) return std::vector<std::string>();
  RETURN_IF_ERROR(FromIo(listed, folder));
  std::erase_if(names, [](const std::string& name) {
    return name == "." || name == ".." || name == kLostAndFound;
  });
  return names;
}

StatusOr<bool> DataDirectory::HasLog() const {
  ASSIGN_OR_RETURN(const std::vector<std::string> names, List(wal()));
  return std::ranges::any_of(names, raft::log::IsLogFileName);
}

Status DataDirectory::LockLog() {
  if (log_lock_ != nullptr) return absl::OkStatus();
  const std::string lock = wal() + "/LOCK";
  const rocksdb::IOStatus locked =
      files_->LockFile(lock, rocksdb::IOOptions(), &log_lock_, nullptr);
  // A node with a full disk must still start. Nobody holds a lock file that does not exist.
  if (locked.ok() || locked.IsNoSpace()) return absl::OkStatus();
  if (Refused(locked)) return FromMaking(locked, lock);
  return Error(Reason::kBadRequest,
               fmt::format("{} cannot be locked: another kvd may be using this log; a copy of a "
                           "data directory needs its own copy of a linked or mounted wal/ ({})",
                           lock, locked.ToString()));
}

StatusOr<bool> DataDirectory::HasGroupFiles() const {
  ASSIGN_OR_RETURN(const std::vector<std::string> names, List(groups()));
  return !names.empty();
}

Status DataDirectory::RemoveEntry(const std::string& path) const {
  const rocksdb::IOOptions io;
  bool is_directory = false;
  RETURN_IF_ERROR(FromIo(files_->IsDirectory(path, io, &is_directory, nullptr), path));
  return is_directory ? RemoveTree(path) : FromIo(files_->DeleteFile(path, io, nullptr), path);
}

Status DataDirectory::RemoveTree(const std::string& path) const {
  const rocksdb::IOOptions io;
  std::vector<std::string> names;
  const rocksdb::IOStatus listed = files_->GetChildren(path, io, &names, nullptr);
  if (listed.IsNotFound() || listed.IsPathNotFound()) return absl::OkStatus();
  RETURN_IF_ERROR(FromIo(listed, path));
  for (const std::string& name : names) {
    if (name != "." && name != "..") RETURN_IF_ERROR(RemoveEntry(path + "/" + name));
  }
  return FromIo(files_->DeleteDir(path, io, nullptr), path);
}

Status DataDirectory::RemoveUnfounded() const {
  ASSIGN_OR_RETURN(const std::vector<std::string> in_wal, List(wal()));
  for (const std::string& name : in_wal) {
    if (raft::log::IsLogFileName(name) || name == kLogOwnerFile) {
      RETURN_IF_ERROR(RemoveEntry(wal() + "/" + name));
    }
  }
  if (!in_wal.empty()) RETURN_IF_ERROR(SyncNames(*files_, wal()));
  ASSIGN_OR_RETURN(const std::vector<std::string> in_groups, List(groups()));
  for (const std::string& name : in_groups) RETURN_IF_ERROR(RemoveEntry(groups() + "/" + name));
  return SyncNames(*files_, groups());
}

Status DataDirectory::RemoveGroup(GroupId id) const {
  const std::string gone = group(id) + std::string(kGone);
  RETURN_IF_ERROR(RemoveTree(gone));
  // An earlier try may have come this far.
  if (files_->FileExists(group(id), rocksdb::IOOptions(), nullptr).IsNotFound()) {
    return SyncNames(*files_, groups());
  }
  RETURN_IF_ERROR(FromIo(files_->RenameFile(group(id), gone, rocksdb::IOOptions(), nullptr), gone));
  RETURN_IF_ERROR(SyncNames(*files_, groups()));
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
  return SyncNames(*files_, groups());
}

}  // namespace flotilla
