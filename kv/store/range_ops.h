// RangeOps: applies the control entries that change a group's key range: splits, freezes and
// merges. kv/format/control.h decides each outcome, and split.h and merge.h do the file work.
//
// A new range is written and published with the engine's mutex held exclusively, so no read that
// was checked against the old range sees rows disappear. Files outside the range are deleted only
// once the range is durable.
//
// Apply strand.
#pragma once

#include "base/status.h"
#include "kv/apply/applied_state.h"
#include "kv/apply/applier.h"
#include "kv/cache/read_caches.h"
#include "kv/engine/engine.h"
#include "kv/store.h"
#include "kv/store/flusher.h"
#include "kv/store/size_tracker.h"

namespace flotilla::kv {

class RangeOps {
 public:
  // Returns the engine of a store that StoreOptions::store_of has returned.
  using EngineOf = const Engine& (*)(const Store& store);

  RangeOps(const StoreOptions& options, Engine& engine, ReadCaches& caches, const Locks& locks,
           const AppliedState& applied, Applier& applier, SizeTracker& sizes, Flusher& flusher,
           EngineOf engine_of);

  // Applies one kControl entry in a batch of its own, and completes its proposal.
  Status Apply(raft::AppliedEntry& applied);
  // If this is a split's child that still has its parent's state, reduces that to its own range
  // and begins its log. Call it between opening the database and loading the state.
  Status FinishBirth();

  // Files outside the range may exist, and can be dropped once this index is durable.
  void ScheduleFileDrop(raft::Index index) { drop_files_at_ = index; }
  bool FileDropIsDue() const {
    return drop_files_at_ && engine_.flushes().durable() >= drop_files_at_;
  }
  void DropFilesIfDue();

 private:
  // Whether this node is a member of the group at this point of its log.
  bool IsMember() const;
  Status CreateChild(const Split& split);
  // Ingests the right group's versions, and adds the rest of its state to the batch.
  Status MergeRight(const Absorb& merge, rocksdb::WriteBatch& batch);
  // Writes the batch together with the range and the removal of what lies outside it.
  Status ChangeRange(const ShardRange& range, const raft::Entry& entry, rocksdb::WriteBatch& batch);
  // Adds the deletion of the versions, locks and index rows outside the range to the batch.
  Status RemoveOutside(const ShardRange& range, rocksdb::WriteBatch& batch) const;

  const StoreOptions& options_;
  Engine& engine_;
  ReadCaches& caches_;
  const Locks& locks_;
  const AppliedState& applied_;
  Applier& applier_;
  SizeTracker& sizes_;
  Flusher& flusher_;
  const EngineOf engine_of_;
  raft::Index drop_files_at_;  // zero if there is nothing to drop
};

}  // namespace flotilla::kv
