// Store: one group's state machine over RocksDB.
//
// Place in the picture: raft/group.h calls the raft::StateMachine face on the apply strand; the
// replica serves reads through Get/Scan from any thread.
//
// Layout, rules and the picture: kv/README.md. Evaluation depends on nothing but the state and the
// entry: no clock, no configuration of the node, no iteration order of a hash table.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "kv/engine/space.h"
#include "kv/engine/vacuum_plan.h"
#include "kv/format/command.h"
#include "kv/format/control.h"
#include "kv/txn/locks.h"
#include "kv/types/captures.h"
#include "kv/types/changes.h"
#include "kv/types/export.h"
#include "kv/types/leases.h"
#include "kv/types/limits.h"
#include "kv/types/memory_only_reads.h"
#include "kv/types/request.h"
#include "kv/types/shard_range.h"
#include "kv/types/store_options.h"
#include "raft/state_machine.h"

namespace flotilla::kv {

// As they were when they were looked up last.
struct StoreSizes {
  std::uint64_t keys_estimate = 0;
  // The part of the files that holds versions within the group's range, large values included.
  std::uint64_t disk_bytes = 0;
  std::uint64_t memtable_bytes = 0;
};

// As they are.
struct StoreCounts {
  std::uint64_t versions_collected = 0;
  std::uint64_t sessions = 0;
  std::uint64_t applied_commands = 0;
  std::uint64_t locks = 0;  // of transactions
  // How often RocksDB has begun to delay or stop writes since the store was opened, and whether it
  // does so now.
  std::uint64_t write_stalls = 0;
  bool write_stalled = false;
};

// Versions in a group's files, as they were when sizes were looked up last.
struct VersionStats {
  std::uint64_t versions = 0;
  // Superseded, as far as their own file tells; bytes of keys and values before compression.
  std::uint64_t dead = 0;
  std::uint64_t dead_bytes = 0;
  // Of those, and of deletions, what may go now.
  std::uint64_t due = 0;
  std::uint64_t due_bytes = 0;
  // When the first of the dead was superseded, and the last; zero: there are none.
  Timestamp dead_first;
  Timestamp dead_last;
  // Deletions that nothing in their own file supersedes.
  Spread tombstones;
  // Of tables and blob files, garbage and rows outside the range included.
  std::uint64_t file_bytes = 0;
  Reclaimable reclaimable;
  // The applied index when this was measured.
  raft::Index measured_at;

  std::uint64_t live() const { return versions - dead; }
};

// One pass of the collector over a group's files, in slices (kv/engine/vacuum_plan.h).
struct VacuumPass {
  // As in VacuumRules.
  double fraction_min = 0.05;
  bool thorough = false;
  VacuumCursor cursor;
  // What has been done so far.
  std::uint64_t slices = 0;
  std::uint64_t bytes_read = 0;  // of files
  Status no_room;                // for the last slice that was left out for that; OK: for all
};

// A waiting write: the answers of one proposed entry, command by command.
class WriteProposal : public raft::Proposal {
 public:
  // results[i] answers command i of the entry's batch. On the apply strand.
  virtual void Complete(std::vector<WriteResult> results) = 0;
};

class Store : public raft::StateMachine {
 public:
  // Opens or creates the group's database, finishing or undoing an interrupted snapshot install.
  // DATA_DAMAGED names the file.
  static StatusOr<std::unique_ptr<Store>> Open(const StoreOptions& options,
                                               const StoreResources& resources);

  // ---- reads; any thread; see everything applied before the call -----------------------------
  // WRONG_SHARD unless the group holds what is asked for, while it is looked up.
  // TIMESTAMP_TOO_OLD when what was visible as of that time may be gone. What is to become visible
  // at that time, or before, is the caller's to wait for.
  //
  // LOCK_TIMEOUT when it depends on a transaction's outcome what is seen; `obstacle` says on whose:
  // ask again when that holds nothing here any more. Without `obstacle` such transactions have not
  // happened, and what is seen is of a moment before them.
  //
  // They may wait for the disk, except under MemoryOnlyReads.

  using InTheWay = std::optional<Obstacle>*;
  StatusOr<GetResult> Get(KeyspaceId keyspace, std::string_view key, Timestamp as_of = {},
                          InTheWay obstacle = nullptr);
  // In order of `keys`, all at one moment; or each at a moment of its own. BATCH_TOO_LARGE when the
  // values have more than `bytes_max` together; no more than that is ever held.
  struct GetRules {
    Timestamp as_of = {};
    InTheWay obstacle = nullptr;
    bool one_moment = true;
    bool keys_only = false;  // no values
    std::size_t bytes_max = kBatchBytesMax;
    // Under MemoryOnlyReads, this receives the positions of the keys that need the disk, whose
    // results stay empty. Without it, one such key fails the whole read.
    std::vector<std::size_t>* not_in_memory = nullptr;
  };
  virtual StatusOr<std::vector<GetResult>> BatchGet(KeyspaceId keyspace,
                                                    const std::vector<std::string_view>& keys,
                                                    const GetRules& rules) = 0;
  StatusOr<std::vector<GetResult>> BatchGet(KeyspaceId keyspace,
                                            const std::vector<std::string_view>& keys,
                                            Timestamp as_of = {}) {
    return BatchGet(keyspace, keys, GetRules{.as_of = as_of});
  }
  // A page ends before an obstacle, if anything lies before that.
  virtual StatusOr<ScanPage> Scan(const ScanRequest& request, InTheWay obstacle = nullptr) = 0;
  // BAD_REQUEST when the sum overflows.
  virtual StatusOr<AggregatePage> Aggregate(const AggregateRequest& request,
                                            InTheWay obstacle = nullptr) = 0;
  // A page ends before an intent, if anything lies before that.
  virtual StatusOr<ExportPage> Export(const ExportRequest& request, InTheWay obstacle) = 0;
  // TIMESTAMP_TOO_OLD if a change after `request.after` may be gone. A tail read needs no
  // `obstacle`; any other does.
  virtual StatusOr<ChangesPage> Changes(const ChangesRequest& request, InTheWay obstacle) = 0;
  virtual StatusOr<LeasedKeysPage> LeasedKeys(const LeasedKeysRequest& request) = 0;
  // All versions of a key that are there.
  virtual StatusOr<HistoryPage> History(const HistoryRequest& request,
                                        InTheWay obstacle = nullptr) = 0;
  // The newest, and what transactions are about to make of it, which may yet be rolled back. Such
  // values have no version. An intent is in the way only where its key has changed since its
  // transaction began.
  virtual StatusOr<std::vector<GetResult>> ProvisionalGet(KeyspaceId keyspace,
                                                          const std::vector<std::string_view>& keys,
                                                          InTheWay obstacle = nullptr) = 0;
  virtual StatusOr<ScanPage> ProvisionalScan(const ScanRequest& request,
                                             InTheWay obstacle = nullptr) = 0;
  // What the anchor, an encoded key, has of a transaction.
  virtual StatusOr<std::optional<TxnRecord>> Record(std::string_view anchor, TxnId txn) = 0;

  // What the group holds, as of applied().
  virtual ShardRange range() const = 0;
  // Where to split it into halves of about as many bytes: an encoded key, a slot's start in hashed
  // keyspaces. Empty: nowhere. Reads a little of the disk.
  virtual StatusOr<std::string> MiddleKey() = 0;
  // What it would hold after a crash, before anything is applied again.
  virtual ShardRange durable_range() const = 0;

  // `listener` hears of each transaction that holds nothing here any more; on the apply strand. To
  // be set before anything is applied.
  virtual void OnUnlocked(std::function<void(TxnId)> listener) = 0;
  // Whose locks are in the way.
  virtual const Locks& locks() const = 0;

  // Of the newest entry that reads see: they see all with timestamps up to here, but for what
  // transactions are about to commit.
  virtual Timestamp visible_timestamp() const = 0;

  // ---- for the leader ------------------------------------------------------------------------

  // The largest timestamp of any applied entry; replicated time. A leader allocates above it.
  virtual Timestamp last_timestamp() const = 0;
  // Replicated milliseconds at which the next key expires; 0: none. The leader then proposes an
  // empty batch (or any write) with a timestamp past it; applying it expires the keys.
  virtual std::uint64_t next_expiry_ms() const = 0;

  // Whether this replica leads: what it writes is then likely to be read here. Apply strand.
  virtual void SetLeading(bool leading) = 0;

  // ---- for tests and people --------------------------------------------------------------------

  // A hash of everything that replicas must agree on at equal applied index: the newest version of
  // every key, range, locks, sessions, last timestamp, configuration. Reads the whole store. Apply
  // strand.
  virtual StatusOr<std::uint64_t> StateHash() = 0;
  // Views of the state at one log index, for the comparison of replicas.
  virtual Captures& captures() = 0;
  // Any thread.
  virtual StoreSizes Sizes() const = 0;
  virtual StoreCounts Counts() const = 0;
  // How long superseded versions are kept at least, from here on. Any thread.
  virtual void SetRetention(std::chrono::milliseconds retention) = 0;
  // The safe point does not pass this timestamp, whatever the retention. Zero lifts the hold.
  virtual void SetHold(Timestamp hold) = 0;

  // ---- the collector; any thread unless it says otherwise ---------------------------------------

  virtual VersionStats Versions() const = 0;
  // Reads as of a time below it are refused.
  virtual Timestamp safe_point() const = 0;
  // What the collector goes by: the safe point that is on disk.
  virtual Timestamp collects_up_to() const = 0;
  // UINT64_MAX: its keyspace is not known yet.
  virtual std::uint64_t retention_ms() const = 0;
  // Compacts the next slice of the pass; false: there is none, the pass is over. SHARD_BUSY: other
  // compactions are in the way; NOT_READY, DISK_FULL: later. A blocking strand, one pass at a time.
  // Nobody waits for it but who takes the state away.
  virtual StatusOr<bool> CollectSlice(VacuumPass& pass) = 0;

  // Builds one slice of the version index (kv/README.md), if the group lacks any. Returns true if
  // the next can follow at once. Apply strand.
  virtual bool IndexSlice() { return false; }

  // Bytes of writes that no flush has begun with. Any thread.
  virtual std::uint64_t unflushed_bytes() const = 0;
  // Looks the sizes up again, which RocksDB holds up for as long as a flush waits for the disk. A
  // blocking strand.
  virtual void MeasureSizes() = 0;
  // inline_background_work: does what RocksDB has asked for meanwhile.
  virtual void RunBackgroundWork() = 0;
};

}  // namespace flotilla::kv
