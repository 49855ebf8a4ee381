// SizeTracker: the last measurement of a store's sizes and garbage.
//
// RocksDB can block a measurement for as long as a flush waits for the disk, so callers that must
// not block read the result of an earlier one. Thread-safe. Its mutex is a leaf.
#pragma once

#include "base/mutex.h"
#include "kv/apply/applied_state.h"
#include "kv/engine/engine.h"
#include "kv/engine/space.h"
#include "kv/store.h"

namespace flotilla::kv {

class SizeTracker {
 public:
  SizeTracker(const Engine& engine, const AppliedState& applied)
      : engine_(engine), applied_(applied) {}

  StoreSizes sizes() const ABSL_LOCKS_EXCLUDED(mutex_);
  VersionStats versions() const ABSL_LOCKS_EXCLUDED(mutex_);
  // Returns Reclaimable::needs_flush, and clears it until the next measurement.
  bool TakeNeedsFlush() ABSL_LOCKS_EXCLUDED(mutex_);

  // Keeps the last result if there is no database, or if its files cannot be listed.
  void Measure() ABSL_LOCKS_EXCLUDED(engine_.mutex());
  // The same for the apply strand, with or without the engine's mutex. The database must be open.
  void MeasureOnStrand() { Measure(engine_.strand_database(), engine_.strand_range()); }

 private:
  void Measure(const Database& database, const ShardRange& range) ABSL_LOCKS_EXCLUDED(mutex_);

  const Engine& engine_;
  const AppliedState& applied_;

  mutable Mutex mutex_;
  StoreSizes sizes_ ABSL_GUARDED_BY(mutex_);
  VersionStats versions_ ABSL_GUARDED_BY(mutex_);
  UnflushedVersions unflushed_versions_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla::kv
