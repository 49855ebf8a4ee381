// LostWrites: what an asynchronous leader had answered for and its successor never had, or perhaps
// never had, in files.
//
//   <data directory>/lost-writes/<group>-<term>-<index>
//
// Place in the picture: the replica of a deposed leader saves the end of its log here before it
// rebuilds itself; people look at the files, write again what they want to keep, and discard them.
// Nothing else removes one, so that no loss goes unnoticed: when there is no room for another, none
// is taken.
//
// Any thread; everything but All() and Totals() may block on the disk. One group's are saved one
// after the other.
#pragma once

#include <spdlog/logger.h>

#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "raft/core/types.h"
#include "shard/lost_writes/lost_suffix.h"

namespace rocksdb {
class FileSystem;
}

namespace flotilla {

struct LostWritesLimits {
  std::size_t files_max = 1'000;
  std::uint64_t bytes_max = 4ull << 30;
};

class LostWrites {
 public:
  // Makes the directory, and finds what is in it.
  static StatusOr<std::unique_ptr<LostWrites>> Open(std::shared_ptr<rocksdb::FileSystem> files,
                                                    const std::string& directory,
                                                    std::shared_ptr<spdlog::logger> logger,
                                                    const LostWritesLimits& limits = {});

  enum class Found : std::uint8_t {
    kOverwritten,  // its successor has them not
    kLeftBehind,   // this node's replica goes, and cannot tell whether others have them
  };
  // The end of the log that this node had as the group's leader, in order. Durable on return.
  // Saving the same again, after a crash say, changes nothing. DISK_FULL, by the disk or by the
  // limits: nothing was saved; keep the entries, and try again in a while.
  Status Save(GroupId group, const std::vector<raft::Entry>& entries,
              Found found = Found::kOverwritten);

  // In the order of their names.
  std::vector<LostSuffix> All() const;
  // Of all that are here.
  struct Sum {
    std::uint64_t suffixes = 0;
    std::uint64_t writes = 0;
  };
  Sum Totals() const;

  // Writes from `from` on, about so many bytes of them, but at least one if there is one.
  // BAD_REQUEST: there is none of that name, DATA_DAMAGED.
  StatusOr<LostPage> Read(std::string_view name, const LostCursor& from,
                          std::size_t bytes_max) const;
  // BAD_REQUEST: there is none of that name. Gone for good on return.
  Status Remove(std::string_view name);

 private:
  LostWrites(std::shared_ptr<rocksdb::FileSystem> files, std::string directory,
             std::shared_ptr<spdlog::logger> logger, const LostWritesLimits& limits);

  std::string PathOf(std::string_view name) const { return directory_ + "/" + std::string(name); }
  Status Find();
  Status Check(const LostSuffix& suffix) const;
  Status Write(const LostSuffix& suffix, const std::vector<raft::Entry>& entries) const;
  Status SyncDirectory() const;

  const std::shared_ptr<rocksdb::FileSystem> files_;
  const std::string directory_;
  const std::shared_ptr<spdlog::logger> logger_;
  const LostWritesLimits limits_;

  mutable std::mutex mutex_;
  std::map<std::string, LostSuffix, std::less<>> suffixes_;  // by name
};

}  // namespace flotilla
