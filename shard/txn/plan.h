// CommitPlan: what a commit asks of which groups: the steps of kv/txn, parted by the directory.
//
// Pure: from what a transaction wrote and read, and an image of the directory, to its parts. Each
// part is one prepare, in one log entry of one group; a large share of a group makes several.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/clock.h"
#include "base/status.h"
#include "kv/format/txn_command.h"
#include "shard/directory/image.h"
#include "shard/txn/read_set.h"
#include "shard/txn/write_buffer.h"

namespace flotilla {

struct CommitPlan {
  struct Part {
    kv::TxnPart span;
    Bytes prepare;  // encoded
  };
  std::string anchor;
  std::uint64_t valid_until_ms = 0;
  std::vector<Part> parts;
  bool has_deletions = false;
  // A range deletion is resolved in steps, so it needs a record even within one group.
  bool one_phase() const { return parts.size() == 1 && !has_deletions; }
};

struct CommitRequest {
  kv::TxnId txn;
  kv::Isolation isolation = kv::Isolation::kSerializable;
  std::uint64_t valid_until_ms = 0;
  NodeId coordinator;  // filled in by it
  // It has locks on the way, which others may wait for until it is resolved.
  bool holds_locks = false;
  // See kv::TxnPrepare for these two.
  bool no_wait = false;
  std::uint32_t combined = 0;
  Timestamp reads_at;  // what is not under locks was read as of then
  // Not all three empty. The deletions may overlap.
  WriteBuffer::Writes writes;
  std::vector<TxnRangeDeletion> deletions = {};
  ReadSet reads;
  // Encoded, and one of those that are written; empty: the first of them.
  std::string anchor = {};
  kv::TxnSession session = {};
  // When `valid_until_ms` is reached, by the coordinator's clock.
  MonoTime expires = MonoTime::max();
};

// Sets `valid_until_ms` and `expires`, after which others may abort the commit. It starts `now`.
// The request must have its reads and its writes, which take `bytes`. `begun` is when the
// coordinator got the timestamp in `request.txn`.
void SetCommitDeadline(CommitRequest& request, std::size_t bytes, MonoTime begun, MonoTime now);

// A large commit keeps its own coordinator and the links too busy to respond to probes in time.
// Returns how late a response may be, judging by the time that the commit has left. It is zero for
// ordinary commits.
Duration CoordinatorGrace(std::uint64_t now_ms, std::uint64_t valid_until_ms);

// KEYSPACE_NOT_FOUND: it was dropped. BATCH_TOO_LARGE: too many parts.
StatusOr<CommitPlan> PlanCommit(const CommitRequest& request, const DirectoryImage& image);

// Whether one group holds all of the part, by this image, and takes it.
bool IsWhole(const kv::TxnPart& part, const DirectoryImage& image);

}  // namespace flotilla
