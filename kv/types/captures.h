// Captures: read-only views of a store at one log index, which replicas digest in order to compare
// their states (node/verify/README.md).
//
// A store takes a capture when it applies a Capture entry (kv/format/control.h) whose id it was
// told to expect. Expectations live in memory, so an entry that is replayed after a restart has no
// effect. A capture pins memtables and files until it is released or the database is closed.
//
// All calls must come from one blocking strand.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/status.h"
#include "base/strong.h"
#include "base/types.h"
#include "raft/core/types.h"

namespace flotilla::kv {

using CaptureId = Strong<struct CaptureIdTag>;

// The parts of a captured state that are too small to be read in pages.
struct CaptureSummary {
  raft::Index index;
  // This replica may have garbage-collected what reads below it would need.
  Timestamp safe_point;
  std::uint64_t sessions_digest = 0;
  // Covers the key range, the epoch, the members and the group's time.
  std::uint64_t metadata_digest = 0;
};

enum class CapturedRows : std::uint8_t { kVersions = 0, kLocks = 1 };

struct DigestRequest {
  CapturedRows rows = CapturedRows::kVersions;
  // Each is empty for no bound, or is the `resume` of a page of any replica with the same horizon.
  std::string start = {};
  std::string end = {};
  // The digest covers what reads at or after this timestamp can see. It must not be below the
  // capture's safe point.
  Timestamp horizon = {};
  // The page ends once about this much has been read. It has at least one row.
  std::uint64_t bytes_max = 1 << 20;
  bool list_rows = false;
};

struct RowDigest {
  // A version key, or a key of the `locks` column family.
  std::string key;
  std::uint64_t digest = 0;
};

struct DigestPage {
  // The sum of the rows' digests, so it does not depend on where pages end.
  std::uint64_t digest = 0;
  std::uint64_t bytes_read = 0;
  // Where the next page starts. Empty if this one reaches the end of the request.
  std::string resume = {};
  // In order, with `list_rows`.
  std::vector<RowDigest> rows = {};
};

class Captures {
 public:
  virtual ~Captures() = default;

  // The caller bounds the number of captures, and releases each one that it has announced.
  virtual void Expect(CaptureId id) = 0;
  virtual void Release(CaptureId id) = 0;
  // Returns nothing while the capture is still expected. NOT_READY if it is unknown, or was lost
  // because the database was replaced.
  virtual StatusOr<std::optional<CaptureSummary>> Summary(CaptureId id) const = 0;
  // Fails as Summary() does, or with DATA_DAMAGED if a row or file is corrupt.
  virtual StatusOr<DigestPage> Digest(CaptureId id, const DigestRequest& request) = 0;
};

}  // namespace flotilla::kv
