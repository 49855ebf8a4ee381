// The file work of a merge, in which a group takes over its frozen right neighbour.
//
//   right's store ──▶ taking/*.sst ──▶ the left's database ──▶ one batch: range, sessions, time,
//   (frozen)          (versions)       (outside its range)     expiries, the applied index
//
// The versions are ingested first. They are invisible, because they lie outside the range until the
// batch with the merge's index. After a crash before that batch is flushed, the entry is applied
// again: it deletes what it finds beyond the range and copies everything again, from a right store
// that still exists and has not changed.
//
// The left group's apply strand.
#pragma once

#include <cstdint>

#include "base/status.h"
#include "kv/engine/engine.h"
#include "kv/format/control.h"

namespace flotilla::kv {

// INTERNAL unless the right group is frozen and flushed as the command expects.
Status CheckFrozenForMerge(const Engine& right, const Absorb& merge)
    ABSL_SHARED_LOCKS_REQUIRED(right.mutex());

// Copies the right group's versions, about `right_bytes` on disk, into the left's database. The
// left's memtables must be flushed, and its taking/ must not exist.
Status IngestVersions(const Engine& left, const Engine& right, std::uint64_t right_bytes)
    ABSL_SHARED_LOCKS_REQUIRED(right.mutex());

}  // namespace flotilla::kv
