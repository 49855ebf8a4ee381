// RecoveryState: the file RECOVERY of a data directory, and its copy in memory. It holds what a
// disaster recovery has imposed on this node (node/recovery/README.md). A node that never took
// part in one has no such file.
//
// Load() and Store() block on I/O and must not overlap. Any thread may call the other methods.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <set>

#include "base/mutex.h"
#include "base/status.h"
#include "base/types.h"
#include "shard/datadir/data_directory.h"
#include "shard/directory/directory.h"

namespace flotilla {

namespace internal {
class RecoveryFile;
}

class RecoveryState {
 public:
  // DATA_DAMAGED if the file is corrupt.
  Status Load(const DataDirectory& data);
  // Durable on return.
  Status Store(const DataDirectory& data, const internal::RecoveryFile& file);

  // Never null after Load().
  std::shared_ptr<const internal::RecoveryFile> file() const;
  std::set<NodeId> fenced() const;
  // The run that has paused the node; zero if none has.
  std::uint64_t run() const { return run_.load(); }
  Timestamp timestamp_floor() const { return Timestamp(floor_.load()); }
  // Whether the node must not act on its copy of the directory, which may contradict the replicas.
  bool Distrusts(const Directory& directory) const;

 private:
  void Adopt(const internal::RecoveryFile& file);

  mutable Mutex mutex_;
  std::shared_ptr<const internal::RecoveryFile> file_ ABSL_GUARDED_BY(mutex_);
  // Copies of the file's fields, for frequent readers.
  std::atomic<std::uint64_t> run_{0};
  std::atomic<std::uint64_t> edition_{0};
  std::atomic<std::uint64_t> floor_{0};
};

}  // namespace flotilla
