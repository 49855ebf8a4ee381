// CaptureTable: the captures of one store (kv/types/captures.h).
//
// A capture is a set of open iterators. A RocksDB snapshot would not do, because the compaction
// filter and the deletion of files after a split both ignore snapshots.
//
// The iterators are used and destroyed only with the engine's mutex held, and Clear() precedes
// every closing of the database. The apply strand never waits for a digest, except for the one page
// in progress when it takes that mutex exclusively.
#pragma once

#include <rocksdb/iterator.h>

#include <map>
#include <memory>
#include <optional>

#include "base/mutex.h"
#include "kv/apply/applied_state.h"
#include "kv/apply/applier.h"
#include "kv/engine/engine.h"
#include "kv/mvcc/digest.h"
#include "kv/mvcc/safe_point.h"
#include "kv/types/captures.h"

namespace flotilla::kv {

class CaptureTable final : public Captures {
 public:
  CaptureTable(Engine& engine, const AppliedState& applied, const SafePoint& safe_point,
               const Applier& applier)
      : engine_(engine), applied_(applied), safe_point_(safe_point), applier_(applier) {}

  void Expect(CaptureId id) override;
  void Release(CaptureId id) override;
  StatusOr<std::optional<CaptureSummary>> Summary(CaptureId id) const override;
  StatusOr<DigestPage> Digest(CaptureId id, const DigestRequest& request) override;

  // Apply strand. Call it just before the entry is applied, so that a thread that sees the entry's
  // index applied also finds its capture.
  void BeforeEntry(const raft::Entry& entry);
  // Drops the captures that were taken. Those that are expected stay. The caller holds the
  // engine's mutex exclusively, or is the only thread that has the store.
  void Clear();

 private:
  struct View {
    CaptureSummary summary;
    ShardRange range;
    std::unique_ptr<VersionIterator> versions;
    std::unique_ptr<rocksdb::Iterator> locks;
    std::optional<IndexRows> index;
  };

  std::unique_ptr<View> TakeView(raft::Index index) const;

  Engine& engine_;
  const AppliedState& applied_;
  const SafePoint& safe_point_;
  const Applier& applier_;

  mutable Mutex mutex_;
  // A view is null while its capture is expected.
  std::map<CaptureId, std::unique_ptr<View>> views_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla::kv
