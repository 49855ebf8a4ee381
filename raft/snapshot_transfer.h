// SnapshotTransfer: carries snapshots from node to node, file by file.
//
// Purpose: parts are checksummed, limited in rate, and travel on the transport's bulk stream. A
// transfer that broke goes on where it stopped, as long as the snapshot is the same. A received
// snapshot is announced to nobody before every byte of it is here and synced.
//
// Place in the picture: one per node; raft/group.h sends and installs through it.
#pragma once

#include <spdlog/logger.h>

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>

#include "base/clock.h"
#include "base/executor.h"
#include "base/function.h"
#include "base/status.h"
#include "base/task.h"
#include "raft/outgoing_snapshot.h"
#include "raft/peer_calls.h"
#include "raft/state_machine.h"

namespace rocksdb {
class FileSystem;
}

namespace flotilla::raft {

struct SnapshotTransferOptions {
  std::size_t part_bytes = 512 << 10;
  // Over all transfers of this node.
  std::uint64_t bytes_per_second_max = 256ull << 20;
  Duration part_timeout = std::chrono::seconds(10);
  // Consecutive failures of one transfer before it is given up.
  int attempts_max = 5;
  // A snapshot that is not small is received only where it leaves so much of the disk free.
  std::uint64_t disk_reserve_bytes = 0;
  // Files are read past the page cache, where the file system can.
  bool direct_io = false;
  // Random: checkpoints of all nodes and lives get different ids.
  std::uint64_t seed = 0;
  // Which file in a snapshot's directory is damaged, its path first, or nothing; on the transfer's
  // strand. Null: nobody looks.
  std::function<std::string(const std::string& directory)> find_damage = {};
};

class SnapshotTransfer {
 public:
  // `strand` is a blocking one; all file access happens there. `incoming` names the directory in
  // which a group's snapshot is received.
  SnapshotTransfer(const SnapshotTransferOptions& options, rocksdb::FileSystem* files,
                   const Clock* clock, PeerCalls* calls, std::unique_ptr<Strand> strand,
                   std::function<std::string(GroupId)> incoming,
                   std::shared_ptr<spdlog::logger> logger);
  ~SnapshotTransfer();

  // Sends all files of the snapshot; OK once the receiver has them on disk. DATA_DAMAGED: it has
  // refused them, since this node has one of them damaged. It is given up once `wanted`, which is
  // asked on the transfer's strand, says no: two that are sent to one node would undo each other.
  // Any thread; `done` runs on the transfer's strand.
  void Send(GroupId group, NodeId to, const SnapshotInfo& snapshot, std::function<bool()> wanted,
            UniqueFunction<void(Status)> done);

  // Until Discard() or Release() no other snapshot takes the place of the received one, if it is
  // complete and has this mark's index and term. Any thread.
  bool Claim(GroupId group, const SnapshotMark& mark);
  // It is of no use: forgotten, and its files go.
  void Release(GroupId group);
  // The directory of the group's received snapshot, when it is complete and has this mark's index
  // and term. Any thread.
  std::optional<std::string> Received(GroupId group, const SnapshotMark& mark) const;
  // Forgets the received snapshot (it was installed). Any thread.
  void Discard(GroupId group);

  // Gives up all transfers: their `done` gets NODE_STOPPING, or the outcome that they reached
  // first. A call that is under way is waited for: stop the PeerCalls before. `done` runs on the
  // transfer's strand, after theirs. Once; any thread.
  void Stop(Closure done);

 private:
  struct Incoming;

  StatusOr<std::string> OnOpen(std::string_view body);
  StatusOr<std::string> OnPart(NodeId from, std::string_view body);
  StatusOr<std::string> WritePart(NodeId from, const SnapshotPart& part);
  Status CheckFiles(NodeId from, const Incoming& incoming) const;
  std::string FindDamage(const std::string& directory) const;
  void NoteSent(GroupId group, const Status& status);
  Status Prepare(const Incoming& incoming);
  Status CheckRoom(const Incoming& incoming);
  // Deletes what the directory holds.
  Status Empty(const std::string& directory);
  // Lets go of it once nothing has come of it for long.
  void Expect(const std::shared_ptr<Incoming>& incoming);
  // Unless another transfer has it by now.
  void RemoveFiles(GroupId group, const std::string& directory);

  const SnapshotTransferOptions options_;
  rocksdb::FileSystem* const files_;
  const Clock* const clock_;
  PeerCalls* const calls_;
  const std::unique_ptr<Strand> strand_;
  const std::function<std::string(GroupId)> incoming_directory_;
  const std::shared_ptr<spdlog::logger> logger_;

  // Transfer strand.
  std::uint64_t next_outgoing_ = 1;
  std::uint64_t refused_ = 0;  // the last that did not fit
  std::set<GroupId> damaged_;  // the last snapshot from here was
  TokenBucket sent_;
  TaskScope sending_;

  mutable std::mutex mutex_;
  std::map<GroupId, std::shared_ptr<Incoming>> received_;
};

}  // namespace flotilla::raft
