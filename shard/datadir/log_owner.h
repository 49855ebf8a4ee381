// LogOwner: keeps a write-ahead log that is mounted or linked at wal/ from serving the wrong node.
//
// The file wal/OWNER names the node and the cluster of the log, and identifies the two directories
// as they were at the last start. It is a serialized internal::LogOwnerRecord with a checksum
// (small_file.h). A log without a readable one, as release 0.1.0 leaves it, passes every check.
//
// The methods block on I/O.
#pragma once

#include <string>
#include <string_view>

#include "base/status.h"
#include "raft/log/file_stamp.h"
#include "shard/datadir/data_directory.h"
#include "shard/datadir/identity.h"

namespace flotilla {

class LogOwner {
 public:
  // `directory` outlives this. Without `stamp_file`, a shared log looks like a copied one.
  LogOwner(const DataDirectory* directory, raft::StampFile stamp_file);

  // Fails unless the log belongs to `identity`. If `fork` is the name of a fork, the log may also
  // be a copy of the original's, but not the original's own.
  Status Check(const Identity& identity, std::string_view fork) const;
  // Records `identity` as the owner. wal/ must exist.
  Status Mark(const Identity& identity) const;

 private:
  // Differs between a directory and its copy. Empty if it is not known.
  std::string FileId(const std::string& path) const;

  const DataDirectory* const directory_;
  const raft::StampFile stamp_file_;
};

}  // namespace flotilla
