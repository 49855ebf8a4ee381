// AppliedState: how far a store has applied its log: index, term, configuration and time.
//
// For each batch, the apply strand advances last_timestamp() and mark() before the write, and
// visible_timestamp() and index() after it. A thread that sees either of the latter two therefore
// finds the batch in the database. After a failed write, Reset() undoes the former two.
//
// The accessors may be called on any thread. The rest belongs to the apply strand.
#pragma once

#include <atomic>
#include <cstdint>
#include <string>

#include "base/mutex.h"
#include "base/status.h"
#include "kv/engine/database.h"
#include "raft/state_machine.h"

namespace flotilla::kv {

// In `meta`: index, term, last timestamp and safe point, fixed64 each.
inline constexpr char kAppliedKey[] = "applied";
// In `meta`: the configuration as of that index.
inline constexpr char kConfigurationKey[] = "configuration";

// What these two rows hold. All zero in a new database.
struct AppliedRecord {
  raft::SnapshotMark mark;
  Timestamp last_timestamp;
  Timestamp safe_point;
};
StatusOr<AppliedRecord> ReadAppliedRecord(const Database& database, const std::string& path);
std::string EncodeAppliedRow(const raft::Entry& last, Timestamp last_timestamp,
                             Timestamp safe_point);

class AppliedState {
 public:
  raft::Index index() const { return raft::Index(index_.load()); }
  raft::SnapshotMark mark() const ABSL_LOCKS_EXCLUDED(mutex_);
  // The group's replicated time: the largest timestamp of any evaluated entry.
  Timestamp last_timestamp() const { return Timestamp(last_timestamp_.load()); }
  // The same for the entries that are in the database.
  Timestamp visible_timestamp() const { return Timestamp(visible_timestamp_.load()); }

  // Adopts what a database has stored, except for index(), which only Publish() moves.
  void Reset(const AppliedRecord& record) ABSL_LOCKS_EXCLUDED(mutex_);
  void set_last_timestamp(Timestamp timestamp) { last_timestamp_.store(timestamp.value()); }
  // Adopts a kConfiguration entry. Returns whether it changes the members, which raises the epoch.
  bool NoteConfiguration(const raft::Entry& entry) ABSL_LOCKS_EXCLUDED(mutex_);
  // Adds the rows of this state to a batch that ends with the entry `last`, and moves mark() there.
  Status AddToBatch(const Database& database, const raft::Entry& last, Timestamp safe_point,
                    rocksdb::WriteBatch& batch) ABSL_LOCKS_EXCLUDED(mutex_);
  // The database holds everything up to this index.
  void Publish(raft::Index index);

 private:
  std::atomic<std::uint64_t> index_{0};
  std::atomic<std::uint64_t> last_timestamp_{0};
  std::atomic<std::uint64_t> visible_timestamp_{0};
  bool configuration_unwritten_ = false;

  mutable Mutex mutex_;
  raft::SnapshotMark mark_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla::kv
