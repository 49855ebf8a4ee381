// Checkpoints: hard-linked copies of a store's database: outgoing snapshots, and the rollback base.
//
// While an asynchronous leader applies uncommitted entries (raft/ahead.h), its directory holds:
//
//   db/       everything that was applied, committed or not
//   base/     the committed state before those entries; a restart makes it db/ again
//   ahead     a marker that there was a base, so uncommitted entries may have been acknowledged
//
// Both names are durable before an uncommitted entry is applied. base/ is removed in one step, and
// before the marker. While there is a base, snapshots are copies of it.
//
// Apply strand. answered_ahead() and DropSnapshot() may be called on any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <string>

#include "base/status.h"
#include "kv/apply/applied_state.h"
#include "kv/engine/engine.h"
#include "kv/store/flusher.h"
#include "raft/state_machine.h"

namespace flotilla::kv {

class Checkpoints {
 public:
  Checkpoints(Engine& engine, const AppliedState& applied, Flusher& flusher)
      : engine_(engine), applied_(applied), flusher_(flusher) {}

  // At start-up: looks for the marker of an earlier process.
  void LoadAheadMarker();

  // These implement raft::StateMachine's methods of the same names.
  StatusOr<raft::SnapshotInfo> TakeSnapshot();
  void DropSnapshot(const raft::SnapshotInfo& snapshot) const;
  Status KeepBase();
  Status DropBase();
  bool answered_ahead() const { return answered_ahead_.load(); }

 private:
  // Flushes the current state and copies it. Does not list the files.
  StatusOr<raft::SnapshotInfo> CheckpointCurrentState();
  // An unused path in checkpoints/, which the next start empties.
  StatusOr<std::string> NewCheckpointPath(raft::Index index);

  Engine& engine_;
  const AppliedState& applied_;
  Flusher& flusher_;
  std::uint64_t paths_used_ = 0;
  raft::SnapshotMark base_mark_;
  std::atomic<bool> answered_ahead_{false};
};

}  // namespace flotilla::kv
