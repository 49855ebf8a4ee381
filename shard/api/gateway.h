// Gateway: takes requests of clients on the node that they happened to ask, and answers them.
//
// Place in the picture: service adapters (server/) and the simulator's clients call Submit(); the
// gateway finds the group, hands the request to the local replica when it leads (or when the
// consistency lets any replica answer), and forwards it to the leader's node otherwise.
//
// Batches stay batches: what is submitted together is proposed, applied, read and answered
// together wherever that is possible, and nothing waits for a batch to fill.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "base/bytes.h"
#include "base/clock.h"
#include "base/function.h"
#include "base/status.h"
#include "base/types.h"
#include "kv/types/changes.h"
#include "kv/types/export.h"
#include "kv/types/leases.h"
#include "kv/types/limits.h"
#include "kv/types/request.h"
#include "kv/types/txn_types.h"
#include "shard/api/lock_request.h"
#include "shard/api/quotas.h"
#include "shard/api/write_guards.h"

namespace flotilla {

// An atomic write, encoded by kv::EncodeCommand, or a step of a transaction, encoded by
// kv::EncodeTxnCommand; validated.
struct WriteCall {
  Bytes command;
  // With guards, the gateway hands the write to shard/txn/leased_write.h. They leave the node
  // only with a delegated write.
  std::shared_ptr<const WriteGuards> guards = nullptr;
  // If this node commits the write across shards, it declines it as too large when its ranges have
  // more keys than this. A caller that has a faster way to delete many keys lowers it.
  std::size_t spanning_keys_max = kv::kBatchOpsMax;

  bool is_delegated() const { return guards != nullptr && guards->delegated; }
};

// `reader` of a read without a lock: the transaction whose it is, if that has locked something. The
// read may wait for another one, and others for it: a deadlock, should they wait for each other.

struct GetCall {
  kv::KeyspaceId keyspace = kv::kDefaultKeyspace;
  kv::Consistency consistency = kv::Consistency::kLinearizable;
  std::string key;
  Timestamp as_of = {};
  LockOwner reader = {};
};

struct BatchGetCall {
  kv::KeyspaceId keyspace = kv::kDefaultKeyspace;
  kv::Consistency consistency = kv::Consistency::kLinearizable;
  std::vector<std::string> keys;
  Timestamp as_of = {};
  // Linearizable, and of the newest: the keys are locked first.
  std::optional<LockRequest> lock = {};
  LockOwner reader = {};
};

struct ScanCall {
  kv::Consistency consistency = kv::Consistency::kLinearizable;
  kv::ScanRequest request;
  // As above: what the page speaks of is locked, or, skipping what others have locked, its rows.
  // In a hash keyspace those rows are only found: no shard knows which of its own the page will
  // have.
  std::optional<LockRequest> lock = {};
  LockOwner reader = {};
};

struct AggregateCall {
  kv::Consistency consistency = kv::Consistency::kLinearizable;
  kv::AggregateRequest request;
};

struct HistoryCall {
  kv::Consistency consistency = kv::Consistency::kLinearizable;
  kv::HistoryRequest request;
};

// Needs cluster version 4.
struct ExportCall {
  kv::ExportRequest request;
};

// Needs cluster version 8. A tail read gets its response only once it has changes or is blocked, so
// it normally ends with DEADLINE_EXCEEDED.
struct ChangesCall {
  kv::ChangesRequest request;
};

// Needs cluster version 11.
struct LeasedKeysCall {
  kv::LeasedKeysRequest request;
};

// Needs cluster version 18. A read at a timestamp that returns no data, but a log index: a replica
// that has applied it can serve all reads at that timestamp. Only the router sends it, to a group.
struct SnapshotIndexCall {
  Timestamp as_of;
};
struct SnapshotIndex {
  std::uint64_t index = 0;
};

// What the anchor, an encoded key, has of a transaction (kv/txn).
struct TxnRecordCall {
  std::string anchor;
  kv::TxnId txn;
};
struct TxnRecordResult {
  std::optional<kv::TxnRecord> record;
};

// The transaction lets go of all locks in the group of this encoded key; the answer has no result.
struct UnlockCall {
  std::string key;
  kv::TxnId txn;
};

// Reads as of a timestamp, which the oracle must have given out before, are linearizable at the
// moment that it stands for: they see exactly what was committed at it or before, in all groups.
//
// Each alternative has a description in shard/request/request_kinds.h.
using GatewayCall = std::variant<WriteCall, GetCall, BatchGetCall, ScanCall, AggregateCall,
                                 TxnRecordCall, UnlockCall, HistoryCall, ExportCall, ChangesCall,
                                 LeasedKeysCall, SnapshotIndexCall>;

using GatewayResult =
    std::variant<std::monostate, kv::WriteResult, kv::GetResult, std::vector<kv::GetResult>,
                 kv::ScanPage, kv::AggregatePage, TxnRecordResult, kv::HistoryPage, kv::ExportPage,
                 kv::ChangesPage, kv::LeasedKeysPage, SnapshotIndex>;

// Who may answer a read.
enum class ReadBy : std::uint8_t {
  // Whoever leads its group, by the strongest means that this has.
  kLeader = 0,
  // Whoever has it confirmed that this is the newest. CONSISTENCY_UNAVAILABLE where nobody has,
  // since the group replicates asynchronously.
  kConfirmed = 1,
  // Any replica that is whole up to a moment that will do: the one that the call names, or else one
  // that is not before what its session has seen, and not too long ago.
  kAnyReplica = 2,
  // For a read at a timestamp, or a tail read. The result is that of kLeader, but it comes from
  // this node's replica unless that lags.
  kNearest = 3,
};

struct GatewayRequest {
  // The submitter's own; comes back with the answer.
  std::uint64_t id = 0;
  // After it the answer is DEADLINE_EXCEEDED, or OUTCOME_UNKNOWN for a write that may have
  // happened.
  MonoTime deadline;
  GatewayCall call;
  ReadBy read_by = ReadBy::kLeader;
  // Of kAnyReplica: all is seen that had been acknowledged so long before the request came.
  Duration staleness_max = Duration::max();
  // The largest timestamp that the session has seen whose request this is; none: it is of none. The
  // answer says what it is afterwards.
  std::optional<Timestamp> session = {};
  // Of a read: with more bytes than these the answer does not come, but the request comes back
  // (GatewayAnswer::again). Not below the limit of a batch: it comes whatever it has.
  std::size_t answer_bytes_max = kv::kBatchBytesMax;
  // The read has exceeded a lower limit, so a node that serves it for another reserves memory.
  bool expects_large = false;
};

// Who answered, and as of when.
struct AnswerOrigin {
  GroupId group;
  NodeId node;
  // Of the commit; of reads: that they were as of, or of the newest applied write.
  Timestamp timestamp;
  // Who leads the group, if another has answered.
  NodeId leader = {};
  // What had been acknowledged so long before the answer is in it. None: it was the newest, or
  // (kEventual) nobody knows.
  std::optional<Duration> staleness = {};
  // What the request's session has seen now.
  Timestamp session = {};
};

struct GatewayAnswer {
  std::uint64_t id = 0;
  // Of a write that was sent more than once: an earlier try may have taken effect as well, and what
  // follows from that may have been undone or overwritten since.
  bool tried_before = false;
  Status status;  // OK: `result` holds the alternative that fits the request
  GatewayResult result;
  AnswerOrigin origin;
  // BATCH_TOO_LARGE only for what the request has room for: this is it, to be asked with more.
  std::shared_ptr<GatewayRequest> again = {};
};

// Gets every submitted request's answer exactly once, in any order, those that became ready
// together in one call. On any thread or strand; must not block. Results
// other than kApplied come as error statuses (CONDITION_FAILED with kActualVersionMetadata,
// SESSION_EXPIRED, TXN_CONFLICT, ...), so that `status` alone tells success.
class AnswerSink {
 public:
  virtual ~AnswerSink() = default;
  virtual void OnAnswers(std::vector<GatewayAnswer> answers) = 0;
};

class Gateway {
 public:
  virtual ~Gateway() = default;

  // Any thread. Never blocks; a full queue answers OVERLOADED at once.
  virtual void Submit(std::vector<GatewayRequest> requests, std::shared_ptr<AnswerSink> sink) = 0;

  // The keyspace of that name ("": `default`), as this node's copy of the directory has it. Any
  // thread.
  virtual std::optional<kv::KeyspaceId> FindKeyspace(std::string_view name) const {
    if (name.empty() || name == "default") return kv::kDefaultKeyspace;
    return std::nullopt;
  }
  // Whether another keyspace is about to get that name. Any thread.
  virtual bool AwaitsReplacement(std::string_view /*name*/) const { return false; }
  // The id of the restore job that hides the keyspace of that name, or 0. Any thread.
  virtual std::uint64_t FindRestoreJob(std::string_view /*name*/) const { return 0; }
  // Until that copy has everything that was committed before the call; `done` on any thread.
  // NO_QUORUM, DEADLINE_EXCEEDED.
  virtual void RefreshKeyspaces(MonoTime deadline, UniqueFunction<void(Status)> done) {
    (void)deadline;
    done(absl::OkStatus());
  }

  // Front ends count their clients' requests there. Any thread.
  virtual KeyspaceMeters& meters() const {
    static auto* const none = new KeyspaceMeters();
    return *none;
  }

  // This node; zero: it is of no cluster yet. Any thread.
  virtual NodeId self() const { return {}; }

  // Of the newest write that this node has applied; zero: of none. Any thread.
  virtual Timestamp Newest() const { return {}; }
  // This node's replica of the group has all writes up to this timestamp. Zero if there is no such
  // replica. Any thread.
  virtual Timestamp CompleteUpTo(GroupId /*group*/) const { return {}; }
};

}  // namespace flotilla
