// DataDirectory: what a node keeps where, and that nobody else uses it at the same time.
//
//   IDENTITY            who the directory belongs to (shard/datadir/identity.h)
//   INCARNATION         its starts, and those of its peers (shard/peers/incarnation_file.h)
//   LEASE_PROMISE       how long a leader lease may bind its votes (lease_promise.h)
//   FINDINGS            the replicas that checks have found bad (node/verify/findings.h)
//   LOCK                held while a node runs on it
//   wal/                the node's log; may be a mount point or a symbolic link
//   wal/OWNER           whose log it is (shard/datadir/log_owner.h)
//   wal/LOCK            held while a node uses the log
//   groups/<id>/        one group's state machine; incoming/ inside receives snapshots
//   lost-writes/        the writes that asynchronous leaders here have lost (shard/lost_writes/)
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/status.h"
#include "base/types.h"
#include "shard/datadir/identity.h"

namespace rocksdb {
class FileSystem;
class FileLock;
}  // namespace rocksdb

namespace flotilla {

class DataDirectory {
 public:
  static constexpr char kLogOwnerFile[] = "OWNER";

  // Makes the directory and takes its lock; an error says who may be using it.
  // `reserve_bytes` is the space that should stay free on each disk; see FreeBytes().
  static StatusOr<std::unique_ptr<DataDirectory>> Open(std::shared_ptr<rocksdb::FileSystem> files,
                                                       const std::string& path,
                                                       std::uint64_t reserve_bytes = 0);
  ~DataDirectory();
  DataDirectory(const DataDirectory&) = delete;
  DataDirectory& operator=(const DataDirectory&) = delete;

  rocksdb::FileSystem& files() const { return *files_; }
  const std::string& path() const { return path_; }
  std::string wal() const { return path_ + "/wal"; }
  std::string groups() const { return path_ + "/groups"; }
  std::string lost_writes() const { return path_ + "/lost-writes"; }
  std::string group(GroupId group) const;
  std::string incoming(GroupId group) const;

  StatusOr<std::optional<Identity>> LoadIdentity() const;
  Status StoreIdentity(const Identity& identity) const;

  // Ids of the groups that have a directory here, ascending.
  StatusOr<std::vector<GroupId>> ListGroups() const;
  // Whether wal/ holds a file of the write-ahead log. Other files do not count.
  StatusOr<bool> HasLog() const;
  // Takes the lock of wal/, which must exist, unless this object has it. Two data directories may
  // link to one log.
  Status LockLog();
  // Whether groups/ holds anything but lost+found.
  StatusOr<bool> HasGroupFiles() const;
  // The free space of the data's disk. If only the log's disk is below the reserve, it is the free
  // space of that disk, and `of_wal` is set.
  StatusOr<std::uint64_t> FreeBytes(bool* of_wal = nullptr) const;
  // Deletes the log and all groups: the leavings of a founding that was cut short before the node
  // had told anybody. Keeps wal/ and groups/ themselves, which may be on other disks.
  Status RemoveUnfounded() const;
  Status MakeGroup(GroupId group) const;
  // It is gone in one step, and its files soon after.
  Status RemoveGroup(GroupId group) const;
  // What removals that were cut short have left.
  Status RemoveLeavings() const;

 private:
  DataDirectory(std::shared_ptr<rocksdb::FileSystem> files, std::string path,
                std::uint64_t reserve_bytes)
      : files_(std::move(files)), path_(std::move(path)), reserve_bytes_(reserve_bytes) {}

  // The names in `folder`; none if it does not exist.
  StatusOr<std::vector<std::string>> List(const std::string& folder) const;
  Status RemoveEntry(const std::string& path) const;
  Status RemoveTree(const std::string& path) const;

  const std::shared_ptr<rocksdb::FileSystem> files_;
  const std::string path_;
  const std::uint64_t reserve_bytes_;
  rocksdb::FileLock* lock_ = nullptr;
  rocksdb::FileLock* log_lock_ = nullptr;
};

}  // namespace flotilla
