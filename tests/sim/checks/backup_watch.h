// BackupWatch: backs up the cluster again and again, prunes the backups, and restores one keyspace
// at a time beside the live one. It interrupts some backups and restores, and resumes them on any
// node.
//
// It checks that a restore at any timestamp equals a snapshot read at that timestamp, that versions
// do not go back, that a keyspace stays hidden until it is whole, and that no backup is damaged.
// BackupTotals checks the bank in every complete backup.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/task.h"
#include "tests/sim/checks/backup_totals.h"
#include "tests/sim/world/sim_cluster.h"

namespace flotilla::sim {

class BackupWatch {
 public:
  // `keyspaces`: by name; empty: `default`.
  BackupWatch(EventLoop* loop, SimCluster* cluster, std::vector<std::string> keyspaces,
              std::uint64_t seed);
  ~BackupWatch() { process_.Stop(); }

  void Start();
  // The bucket stops failing, and nothing is interrupted any more.
  void Heal();
  // Ends after the restore in progress.
  void End() { ended_ = true; }
  bool idle() const { return !running_; }

  std::uint64_t compared() const { return compared_; }
  std::uint64_t totals() const { return totals_.checked(); }
  const std::string& failure() const { return failure_; }
  // The last error, for a run that makes no progress.
  std::string Describe() const { return running_ ? "\n    backups: " + last_error_ : ""; }

 private:
  using Rows = std::map<std::string, kv::ScanRow>;
  struct Snapshot {
    std::string keyspace;
    Timestamp timestamp;
    Rows rows;
  };
  template <class T>
  using Slot = std::shared_ptr<std::optional<T>>;

  Task<> Run();
  // Returns the timestamp of the backup.
  Task<StatusOr<Timestamp>> BackUp();
  Task<> Prune(Timestamp keep_from);
  // `required`: the snapshot is at the timestamp of the newest backup.
  Task<> RestoreAndCompare(Snapshot expected, bool required);
  // Compares the result too. Returns false if no backup covers the snapshot.
  Task<bool> Restore(Snapshot expected, std::string name, bool replace);
  Task<> DropAndUndrop(Snapshot expected, std::string name);
  Task<Reason> Change(DirectoryCall call);
  void Compare(const Snapshot& expected, const Snapshot& restored);
  // At a new timestamp if `timestamp` is zero.
  Task<StatusOr<Snapshot>> Read(std::string keyspace, Timestamp timestamp);
  // Runs a backup or restore on a node to its end, or to the end of the node.
  Task<Status> Drive(std::function<Backups::Interrupt(Backups&, BackupObserver)> start,
                     std::shared_ptr<BackupProgress> progress);
  // Waits for the slot, or for the end of the node's process.
  template <class T>
  Task<StatusOr<T>> Await(int node, Slot<StatusOr<T>> slot);
  Task<int> AnyNode();
  BackupLocation AnyLocation();
  void CheckTotals();
  void Note(const Status& status);

  SimCluster* const cluster_;
  const std::vector<std::string> keyspaces_;
  Random random_;
  SimProcess process_;
  const std::unique_ptr<Strand> strand_;
  TaskScope scope_;
  BackupTotals totals_;
  JobId backup_job_;
  bool healed_ = false;
  bool ended_ = false;
  bool running_ = false;
  std::uint64_t restores_ = 0;
  std::uint64_t compared_ = 0;
  std::string last_error_;
  std::optional<Snapshot> last_restored_;
  std::string failure_;
};

}  // namespace flotilla::sim
