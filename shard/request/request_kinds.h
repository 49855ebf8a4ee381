// One description for each kind of request, and the properties of a request that follow from it.
//
// request_traits.h explains the members of a description. The functions at the end of this file
// visit the descriptions and name no kind. Everything here is stateless and usable on any thread.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "kv/format/command.h"
#include "kv/format/key_codec.h"
#include "kv/format/txn_command.h"
#include "kv/mvcc/page_builder.h"
#include "kv/store.h"
#include "shard/api/gateway.h"
#include "shard/request/request_traits.h"

namespace flotilla {

// What a row of a result weighs besides its key and value.
inline constexpr std::size_t kResultRowWeight = 32;

template <>
struct RequestTraits<WriteCall> {
  using Result = kv::WriteResult;
  static constexpr bool kReadsStore = false;
  static constexpr ClusterVersion kSinceVersion = kFirstClusterVersion;

  static ExecutionPath Path(const WriteCall&) { return ExecutionPath::kWrite; }
  static CommandTarget Target(const WriteCall& call) {
    return {call.command.view(), call.guards != nullptr, call.is_delegated()};
  }
  static std::size_t Weight(const WriteCall& call) { return call.command.size(); }
  static std::size_t BulkWeight(const WriteCall& call) { return call.command.size(); }
  // The state machine recognizes a repeated transaction step, and a repeated write of a session.
  static bool IsIdempotent(const WriteCall& call) {
    if (kv::IsTxnCommand(call.command.view())) return true;
    kv::CommandView command;
    return kv::DecodeCommand(call.command.view(), command).ok() &&
           static_cast<bool>(command.session.client);
  }
  static std::optional<BlockedTxn> Blocked(const WriteCall& call) {
    kv::TxnId txn;
    std::string_view key;
    if (!kv::PeekTxnId(call.command.view(), txn) || !kv::PeekTxnCommand(call.command.view(), key)) {
      return std::nullopt;
    }
    return BlockedTxn{.owner = {.txn = txn, .since = txn}, .key = std::string(key)};
  }
  static std::string SampleKey(const WriteCall& call) {
    kv::KeyspaceId keyspace;
    std::string_view key;
    if (kv::PeekTxnCommand(call.command.view(), key)) return std::string(key);
    if (kv::PeekCommand(call.command.view(), keyspace, key)) return kv::EncodeKey(keyspace, key);
    return {};
  }
  static std::size_t ResultWeight(const Result& result) {
    if (result.reads == nullptr) return 0;
    std::size_t weight = 0;
    for (const kv::GetResult& read : *result.reads) weight += kResultRowWeight + read.value.size();
    return weight;
  }
  static bool Matches(const WriteCall&, const Result&) { return true; }
};

template <>
struct RequestTraits<GetCall> {
  using Result = kv::GetResult;
  static constexpr bool kReadsStore = true;
  static constexpr ClusterVersion kSinceVersion = kFirstClusterVersion;

  static ExecutionPath Path(const GetCall&) { return ExecutionPath::kRead; }
  static KeyTarget Target(const GetCall& call) { return {call.keyspace, call.key}; }
  static std::size_t Weight(const GetCall& call) { return call.key.size(); }
  static std::size_t BulkWeight(const GetCall&) { return 0; }
  static bool IsIdempotent(const GetCall&) { return true; }
  static std::optional<BlockedTxn> Blocked(const GetCall& call) {
    if (!call.reader.txn) return std::nullopt;
    return BlockedTxn{.owner = call.reader, .key = kv::EncodeKey(call.keyspace, call.key)};
  }
  static std::string SampleKey(const GetCall& call) {
    return kv::EncodeKey(call.keyspace, call.key);
  }
  static std::size_t ResultWeight(const Result& result) { return result.value.size(); }
  static bool Matches(const GetCall&, const Result&) { return true; }

  static ReadView View(const GetCall& call) { return {call.consistency, call.as_of, nullptr}; }
  static ReadLength Length(const GetCall&) { return ReadLength::kShort; }
  static StatusOr<Result> Evaluate(const GetCall& call, kv::Store& store,
                                   const EvaluationContext& context) {
    auto results = call.consistency == kv::Consistency::kProvisional
                       ? store.ProvisionalGet(call.keyspace, {call.key}, context.conflict)
                       : store.BatchGet(call.keyspace, {call.key},
                                        {.as_of = context.as_of,
                                         .obstacle = context.conflict,
                                         .bytes_max = context.bytes_max});
    if (!results.ok()) return results.status();
    return std::move(results->front());
  }
};

template <>
struct RequestTraits<BatchGetCall> {
  using Result = std::vector<kv::GetResult>;
  static constexpr bool kReadsStore = true;
  static constexpr ClusterVersion kSinceVersion = kFirstClusterVersion;

  static ExecutionPath Path(const BatchGetCall& call) {
    return call.lock ? ExecutionPath::kLockingGet : ExecutionPath::kRead;
  }
  static KeyListTarget Target(const BatchGetCall& call) { return {call.keyspace, call.keys}; }
  static std::size_t Weight(const BatchGetCall& call) {
    std::size_t bytes = 0;
    for (const std::string& key : call.keys) bytes += key.size() + sizeof(std::string);
    return bytes;
  }
  static std::size_t BulkWeight(const BatchGetCall& call) { return 64 * call.keys.size(); }
  static bool IsIdempotent(const BatchGetCall&) { return true; }
  static std::optional<BlockedTxn> Blocked(const BatchGetCall& call) {
    if (!call.lock && !call.reader.txn) return std::nullopt;
    return BlockedTxn{.owner = call.lock ? call.lock->owner : call.reader,
                      .key = kv::EncodeKey(call.keyspace, call.keys.front())};
  }
  static std::string SampleKey(const BatchGetCall&) { return {}; }
  static std::size_t ResultWeight(const Result& results) {
    std::size_t bytes = 0;
    for (const kv::GetResult& result : results) bytes += kResultRowWeight + result.value.size();
    return bytes;
  }
  static bool Matches(const BatchGetCall& call, const Result& results) {
    return results.size() == call.keys.size();
  }

  static ReadView View(const BatchGetCall& call) {
    return {call.consistency, call.as_of, call.lock ? &*call.lock : nullptr};
  }
  static ReadLength Length(const BatchGetCall&) { return ReadLength::kShort; }
  static StatusOr<Result> Evaluate(const BatchGetCall& call, kv::Store& store,
                                   const EvaluationContext& context) {
    const std::vector<std::string_view> keys(call.keys.begin(), call.keys.end());
    if (call.consistency == kv::Consistency::kProvisional) {
      return store.ProvisionalGet(call.keyspace, keys, context.conflict);
    }
    return store.BatchGet(
        call.keyspace, keys,
        {.as_of = context.as_of, .obstacle = context.conflict, .bytes_max = context.bytes_max});
  }
};

template <>
struct RequestTraits<ScanCall> {
  using Result = kv::ScanPage;
  static constexpr bool kReadsStore = true;
  static constexpr ClusterVersion kSinceVersion = kFirstClusterVersion;

  static ExecutionPath Path(const ScanCall& call) {
    return call.lock ? ExecutionPath::kLockingScan : ExecutionPath::kRead;
  }
  static RangeTarget Target(const ScanCall& call) {
    const kv::ScanRequest& scan = call.request;
    return {scan.keyspace, scan.start,      scan.end,
            scan.reverse,  scan.first_slot, scan.past_last_slot};
  }
  static std::size_t Weight(const ScanCall& call) {
    return call.request.start.size() + call.request.end.size();
  }
  static std::size_t BulkWeight(const ScanCall&) { return 0; }
  static bool IsIdempotent(const ScanCall&) { return true; }
  static std::optional<BlockedTxn> Blocked(const ScanCall& call) {
    if (!call.lock && !call.reader.txn) return std::nullopt;
    const kv::ScanRequest& scan = call.request;
    return BlockedTxn{.owner = call.lock ? call.lock->owner : call.reader,
                      .key = kv::IsHashed(scan.keyspace)
                                 ? kv::KeyspaceStart(scan.keyspace)
                                 : kv::RangeStart(scan.keyspace, scan.start)};
  }
  static std::string SampleKey(const ScanCall&) { return {}; }
  static std::size_t ResultWeight(const Result& page) {
    std::size_t bytes = 0;
    for (const kv::ScanRow& row : page.rows) {
      bytes += kResultRowWeight + row.key.size() + row.value.size();
    }
    return bytes;
  }
  static bool Matches(const ScanCall&, const Result&) { return true; }

  static ReadView View(const ScanCall& call) {
    return {call.consistency, call.request.as_of, call.lock ? &*call.lock : nullptr};
  }
  static ReadLength Length(const ScanCall& call) {
    // A locking scan keeps other transactions waiting, so it is never throttled.
    if (call.request.paced && !call.lock) return ReadLength::kThrottled;
    constexpr std::size_t kShortRowsMax = 1'000;
    return kv::LimitOf(call.request) > kShortRowsMax ? ReadLength::kList : ReadLength::kShort;
  }
  static StatusOr<Result> Evaluate(const ScanCall& call, kv::Store& store,
                                   const EvaluationContext& context) {
    if (call.consistency == kv::Consistency::kProvisional) {
      return store.ProvisionalScan(call.request, context.conflict);
    }
    kv::ScanRequest request = call.request;
    request.as_of = context.as_of;
    return store.Scan(request, context.conflict);
  }
};

template <>
struct RequestTraits<AggregateCall> {
  using Result = kv::AggregatePage;
  static constexpr bool kReadsStore = true;
  static constexpr ClusterVersion kSinceVersion = kFirstClusterVersion;

  static ExecutionPath Path(const AggregateCall&) { return ExecutionPath::kRead; }
  // The shard that holds the start of the page serves it, also in a hash keyspace.
  static EncodedKeyTarget<std::string> Target(const AggregateCall& call) {
    return {kv::FirstKey(call.request)};
  }
  static std::size_t Weight(const AggregateCall& call) {
    const kv::AggregateRequest& request = call.request;
    return request.start.size() + request.end.size() + request.filter_value.size() +
           request.resume.size();
  }
  static std::size_t BulkWeight(const AggregateCall&) { return 0; }
  static bool IsIdempotent(const AggregateCall&) { return true; }
  static std::optional<BlockedTxn> Blocked(const AggregateCall&) { return std::nullopt; }
  static std::string SampleKey(const AggregateCall&) { return {}; }
  static std::size_t ResultWeight(const Result&) { return 0; }
  static bool Matches(const AggregateCall&, const Result&) { return true; }

  static ReadView View(const AggregateCall& call) {
    return {call.consistency, call.request.as_of, nullptr};
  }
  static ReadLength Length(const AggregateCall& call) {
    return call.request.count_only ? ReadLength::kList : ReadLength::kLong;
  }
  static StatusOr<Result> Evaluate(const AggregateCall& call, kv::Store& store,
                                   const EvaluationContext& context) {
    kv::AggregateRequest request = call.request;
    request.as_of = context.as_of;
    return store.Aggregate(request, context.conflict);
  }
};

template <>
struct RequestTraits<HistoryCall> {
  using Result = kv::HistoryPage;
  static constexpr bool kReadsStore = true;
  static constexpr ClusterVersion kSinceVersion = kFirstClusterVersion;

  static ExecutionPath Path(const HistoryCall&) { return ExecutionPath::kRead; }
  static KeyTarget Target(const HistoryCall& call) {
    return {call.request.keyspace, call.request.key};
  }
  static std::size_t Weight(const HistoryCall& call) { return call.request.key.size(); }
  static std::size_t BulkWeight(const HistoryCall&) { return 0; }
  static bool IsIdempotent(const HistoryCall&) { return true; }
  static std::optional<BlockedTxn> Blocked(const HistoryCall&) { return std::nullopt; }
  static std::string SampleKey(const HistoryCall&) { return {}; }
  static std::size_t ResultWeight(const Result& page) {
    std::size_t bytes = 0;
    for (const kv::HistoryVersion& version : page.versions) {
      bytes += kResultRowWeight + version.value.size();
    }
    return bytes;
  }
  static bool Matches(const HistoryCall&, const Result&) { return true; }

  static ReadView View(const HistoryCall& call) { return {call.consistency, Timestamp(), nullptr}; }
  static ReadLength Length(const HistoryCall&) { return ReadLength::kShort; }
  static StatusOr<Result> Evaluate(const HistoryCall& call, kv::Store& store,
                                   const EvaluationContext& context) {
    return store.History(call.request, context.conflict);
  }
};

template <>
struct RequestTraits<ExportCall> {
  using Result = kv::ExportPage;
  static constexpr bool kReadsStore = true;
  static constexpr ClusterVersion kSinceVersion = kBackupVersion;

  static ExecutionPath Path(const ExportCall&) { return ExecutionPath::kRead; }
  static EncodedKeyTarget<std::string_view> Target(const ExportCall& call) {
    return {call.request.start};
  }
  static std::size_t Weight(const ExportCall& call) {
    return call.request.start.size() + call.request.end.size();
  }
  static std::size_t BulkWeight(const ExportCall&) { return 0; }
  static bool IsIdempotent(const ExportCall&) { return true; }
  static std::optional<BlockedTxn> Blocked(const ExportCall&) { return std::nullopt; }
  static std::string SampleKey(const ExportCall&) { return {}; }
  static std::size_t ResultWeight(const Result& page) { return page.block.size(); }
  static bool Matches(const ExportCall& call, const Result& page) {
    return page.resume > call.request.start && page.resume <= call.request.end;
  }

  static ReadView View(const ExportCall& call) {
    return {kv::Consistency::kLinearizable, call.request.as_of, nullptr};
  }
  static ReadLength Length(const ExportCall& call) {
    return call.request.throttled ? ReadLength::kThrottled : ReadLength::kLong;
  }
  static StatusOr<Result> Evaluate(const ExportCall& call, kv::Store& store,
                                   const EvaluationContext& context) {
    return store.Export(call.request, context.conflict);
  }
};

template <>
struct RequestTraits<ChangesCall> {
  using Result = kv::ChangesPage;
  static constexpr bool kReadsStore = true;
  static constexpr ClusterVersion kSinceVersion = kFeedVersion;

  static ExecutionPath Path(const ChangesCall& call) {
    return call.request.as_of ? ExecutionPath::kRead : ExecutionPath::kTail;
  }
  static EncodedKeyTarget<std::string_view> Target(const ChangesCall& call) {
    return {call.request.start};
  }
  static std::size_t Weight(const ChangesCall& call) {
    const kv::ChangesRequest& request = call.request;
    return request.start.size() + request.end.size() + request.user_start.size() +
           request.user_end.size();
  }
  static std::size_t BulkWeight(const ChangesCall&) { return 0; }
  static bool IsIdempotent(const ChangesCall&) { return true; }
  static std::optional<BlockedTxn> Blocked(const ChangesCall&) { return std::nullopt; }
  static std::string SampleKey(const ChangesCall&) { return {}; }
  static std::size_t ResultWeight(const Result& page) {
    std::size_t bytes = 0;
    for (const kv::Change& change : page.changes) bytes += change.bytes();
    return bytes;
  }
  static bool Matches(const ChangesCall& call, const Result& page) {
    return page.end > call.request.start && page.end <= call.request.end &&
           page.through >= call.request.after;
  }

  static ReadView View(const ChangesCall& call) {
    return {kv::Consistency::kLinearizable, call.request.as_of, nullptr};
  }
  static ReadLength Length(const ChangesCall& call) {
    return call.request.bulk ? ReadLength::kCatchUp : ReadLength::kShort;
  }
  static StatusOr<Result> Evaluate(const ChangesCall& call, kv::Store& store,
                                   const EvaluationContext& context) {
    return store.Changes(call.request, context.conflict);
  }
};

template <>
struct RequestTraits<LeasedKeysCall> {
  using Result = kv::LeasedKeysPage;
  static constexpr bool kReadsStore = true;
  static constexpr ClusterVersion kSinceVersion = kLeasedPutsVersion;

  static ExecutionPath Path(const LeasedKeysCall&) { return ExecutionPath::kRead; }
  static EncodedKeyTarget<std::string_view> Target(const LeasedKeysCall& call) {
    return {call.request.start};
  }
  static std::size_t Weight(const LeasedKeysCall& call) {
    return call.request.start.size() + call.request.end.size();
  }
  static std::size_t BulkWeight(const LeasedKeysCall&) { return 0; }
  static bool IsIdempotent(const LeasedKeysCall&) { return true; }
  static std::optional<BlockedTxn> Blocked(const LeasedKeysCall&) { return std::nullopt; }
  static std::string SampleKey(const LeasedKeysCall&) { return {}; }
  static std::size_t ResultWeight(const Result& page) {
    std::size_t bytes = 0;
    for (const std::string& key : page.keys) bytes += kResultRowWeight + key.size();
    return bytes;
  }
  static bool Matches(const LeasedKeysCall& call, const Result& page) {
    return page.resume > call.request.start && page.resume <= call.request.end;
  }

  static ReadView View(const LeasedKeysCall&) {
    return {kv::Consistency::kLinearizable, Timestamp(), nullptr};
  }
  static ReadLength Length(const LeasedKeysCall&) { return ReadLength::kShort; }
  static StatusOr<Result> Evaluate(const LeasedKeysCall& call, kv::Store& store,
                                   const EvaluationContext& /*context*/) {
    return store.LeasedKeys(call.request);
  }
};

template <>
struct RequestTraits<SnapshotIndexCall> {
  using Result = SnapshotIndex;
  static constexpr bool kReadsStore = true;
  static constexpr ClusterVersion kSinceVersion = kSnapshotIndexVersion;

  static ExecutionPath Path(const SnapshotIndexCall&) { return ExecutionPath::kRead; }
  // Its ticket names the group, so it is never located.
  static EncodedKeyTarget<std::string_view> Target(const SnapshotIndexCall&) { return {}; }
  static std::size_t Weight(const SnapshotIndexCall&) { return 0; }
  static std::size_t BulkWeight(const SnapshotIndexCall&) { return 0; }
  static bool IsIdempotent(const SnapshotIndexCall&) { return true; }
  static std::optional<BlockedTxn> Blocked(const SnapshotIndexCall&) { return std::nullopt; }
  static std::string SampleKey(const SnapshotIndexCall&) { return {}; }
  static std::size_t ResultWeight(const Result&) { return 0; }
  static bool Matches(const SnapshotIndexCall&, const Result&) { return true; }

  static ReadView View(const SnapshotIndexCall& call) {
    return {kv::Consistency::kLinearizable, call.as_of, nullptr};
  }
  static ReadLength Length(const SnapshotIndexCall&) { return ReadLength::kShort; }
  // Unlike the applied index, the mark moves before an entry becomes visible.
  static StatusOr<Result> Evaluate(const SnapshotIndexCall&, kv::Store& store,
                                   const EvaluationContext& /*context*/) {
    return Result{store.mark().index.value()};
  }
};

template <>
struct RequestTraits<TxnRecordCall> {
  using Result = TxnRecordResult;
  static constexpr bool kReadsStore = false;
  static constexpr ClusterVersion kSinceVersion = kFirstClusterVersion;

  // The replica holds the response back until the record that it read is committed.
  static ExecutionPath Path(const TxnRecordCall&) { return ExecutionPath::kTxnRecord; }
  static EncodedKeyTarget<std::string_view> Target(const TxnRecordCall& call) {
    return {call.anchor};
  }
  static std::size_t Weight(const TxnRecordCall& call) { return call.anchor.size(); }
  static std::size_t BulkWeight(const TxnRecordCall&) { return 0; }
  static bool IsIdempotent(const TxnRecordCall&) { return true; }
  static std::optional<BlockedTxn> Blocked(const TxnRecordCall&) { return std::nullopt; }
  static std::string SampleKey(const TxnRecordCall&) { return {}; }
  static std::size_t ResultWeight(const Result&) { return 0; }
  static bool Matches(const TxnRecordCall&, const Result&) { return true; }
};

template <>
struct RequestTraits<UnlockCall> {
  using Result = std::monostate;
  static constexpr bool kReadsStore = false;
  static constexpr ClusterVersion kSinceVersion = kFirstClusterVersion;

  static ExecutionPath Path(const UnlockCall&) { return ExecutionPath::kUnlock; }
  static EncodedKeyTarget<std::string_view> Target(const UnlockCall& call) { return {call.key}; }
  static std::size_t Weight(const UnlockCall& call) { return call.key.size(); }
  static std::size_t BulkWeight(const UnlockCall&) { return 0; }
  static bool IsIdempotent(const UnlockCall&) { return true; }
  static std::optional<BlockedTxn> Blocked(const UnlockCall&) { return std::nullopt; }
  static std::string SampleKey(const UnlockCall&) { return {}; }
  static std::size_t ResultWeight(const Result&) { return 0; }
  static bool Matches(const UnlockCall&, const Result&) { return true; }
};

inline ExecutionPath ExecutionPathOf(const GatewayRequest& request) {
  return std::visit([]<class Call>(const Call& call) { return RequestTraits<Call>::Path(call); },
                    request.call);
}

// The encoded command of a write; null for other requests. All writes are WriteCalls.
inline const Bytes* WriteCommandOf(const GatewayRequest& request) {
  const auto* const write = std::get_if<WriteCall>(&request.call);
  return write == nullptr ? nullptr : &write->command;
}

// The approximate size of a request or a response in bytes.
std::size_t WeightOf(const GatewayRequest& request);
std::size_t WeightOf(const GatewayAnswer& answer);
// See BulkWeight, IsIdempotent, Blocked and SampleKey in request_traits.h.
std::size_t BulkWeightOf(const GatewayRequest& request);
bool IsIdempotent(const GatewayRequest& request);
std::optional<BlockedTxn> BlockedTxnOf(const GatewayRequest& request);
std::string LoadSampleKeyOf(const GatewayRequest& request);

// Whether a successful response from another node has the result that the request asked for.
bool Fits(const GatewayRequest& request, const GatewayAnswer& answer);

// A request that is not a store read is linearizable, short, takes no lock and has no timestamp.
kv::Consistency ConsistencyOf(const GatewayRequest& request);
ReadLength ReadLengthOf(const GatewayRequest& request);
// The lock to acquire before reading, or null.
const LockRequest* LockOf(const GatewayRequest& request);
// The read timestamp. Zero reads the latest state.
Timestamp AsOf(const GatewayRequest& request);

// Whether any replica may serve the request from whatever state it has.
bool Eventual(const GatewayRequest& request);
// Whether a follower may serve the request after a ReadIndex.
bool MayFollowerRead(const GatewayRequest& request);

}  // namespace flotilla
