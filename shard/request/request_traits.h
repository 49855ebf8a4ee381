// The vocabulary in which request_kinds.h describes a kind of request, and the concepts that check
// that a description is complete.
//
// Plain values, usable on any thread. A target refers into its call and must not outlive it.
#pragma once

#include <concepts>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "base/status.h"
#include "kv/store.h"
#include "shard/api/cluster_version.h"
#include "shard/api/gateway.h"

namespace flotilla {

// How a replica executes a request. Switch over it without a default.
enum class ExecutionPath : std::uint8_t {
  kWrite,        // Proposed to the Raft log.
  kRead,         // Evaluated against the store, by the description's Evaluate().
  kLockingGet,   // A BatchGetCall that acquires locks first.
  kLockingScan,  // A ScanCall that acquires locks first.
  kTxnRecord,    // Evaluated by the replica itself, because it needs Raft state.
  kUnlock,       // Changes only the leader's in-memory lock table.
  kTail,         // A ChangesCall that waits at a replica for a change.
};

// The transaction that waits while a request is blocked, and the first encoded key of the request.
struct BlockedTxn {
  LockOwner owner;
  std::string key;
};

// Targets: the keys that a request addresses. shard/directory/locate.h maps them to groups.

// One user key.
struct KeyTarget {
  static constexpr bool kMaySpanShards = false;
  kv::KeyspaceId keyspace;
  std::string_view key;
};

// One encoded key. `Key` is std::string_view, or std::string for a key that has to be computed.
template <class Key>
struct EncodedKeyTarget {
  static constexpr bool kMaySpanShards = false;
  Key key;
};

// Several user keys, which may be in different shards.
struct KeyListTarget {
  static constexpr bool kMaySpanShards = true;
  kv::KeyspaceId keyspace;
  std::span<const std::string> keys;
};

// One page of a range of user keys. In a hash keyspace it covers the given slots, which may be in
// different shards. Otherwise the shard that holds the start of the page serves it.
struct RangeTarget {
  static constexpr bool kMaySpanShards = true;
  kv::KeyspaceId keyspace;
  std::string_view start;
  std::string_view end;
  bool reverse;
  std::uint32_t first_slot;
  std::uint32_t past_last_slot;
};

// The keys of an encoded command, which may be in different shards.
struct CommandTarget {
  static constexpr bool kMaySpanShards = true;
  std::string_view command;
  // It also depends on keys that the command does not name.
  bool guarded = false;
  // It goes to the directory's leader, wherever its keys are.
  bool delegated = false;
};

// Which version of the data a read sees.
struct ReadView {
  kv::Consistency consistency;
  Timestamp as_of;          // Zero reads the latest state.
  const LockRequest* lock;  // The lock to acquire before reading, or null.
};

// In the order of their priority.
enum class ReadLength : std::uint8_t {
  kShort,
  kCatchUp,  // These two run on the executor's threads for scans.
  kList,
  kLong,       // Runs on the executor's threads for long work.
  kThrottled,  // Long, and a busy node may delay it.
};

// The parameters of an evaluation that do not come from the call itself.
struct EvaluationContext {
  // The call's own read timestamp, or else the one that the replica chose. Zero is the latest.
  Timestamp as_of;
  // Receives a lock conflict. Null ignores intents.
  kv::Store::InTheWay conflict;
  // The largest response that the caller accepts.
  std::size_t bytes_max;
};

// Specialized once for each alternative of GatewayCall, in request_kinds.h. There are no defaults.
template <class Call>
struct RequestTraits;

// What every description defines.
template <class Call, class Traits = RequestTraits<Call>>
concept DescribesRequest = requires(const Call& call, const typename Traits::Result& result) {
  // Whether the description also has the members of DescribesStoreRead.
  { Traits::kReadsStore } -> std::same_as<const bool&>;
  // The cluster version from which nodes understand the request. Before it, Locate() refuses it.
  { Traits::kSinceVersion } -> std::same_as<const ClusterVersion&>;
  { Traits::Path(call) } -> std::same_as<ExecutionPath>;
  // One of the targets above.
  Traits::Target(call);
  // The bytes of the call that vary between requests. Admission and forwarding count them.
  { Traits::Weight(call) } -> std::same_as<std::size_t>;
  // The bytes that count against merging the request into a batch with other callers' requests,
  // which keeps it in memory until all of them have a response. Zero for a call of bounded size.
  { Traits::BulkWeight(call) } -> std::same_as<std::size_t>;
  // Whether the request may be sent again when an earlier attempt may have taken effect.
  { Traits::IsIdempotent(call) } -> std::same_as<bool>;
  // For deadlock detection. Nothing if the request belongs to no transaction.
  { Traits::Blocked(call) } -> std::same_as<std::optional<BlockedTxn>>;
  // The encoded key that stands for the request in the sample for load-based splitting. Empty if
  // requests of this kind are not sampled.
  { Traits::SampleKey(call) } -> std::same_as<std::string>;
  // The bytes of the result that vary. Kinds that share a result type must agree on this.
  { Traits::ResultWeight(result) } -> std::same_as<std::size_t>;
  // Whether a result from another node has the shape that the call asked for.
  { Traits::Matches(call, result) } -> std::same_as<bool>;
};

// What a description with kReadsStore defines in addition.
template <class Call, class Traits = RequestTraits<Call>>
concept DescribesStoreRead =
    requires(const Call& call, kv::Store& store, const EvaluationContext& context) {
      { Traits::View(call) } -> std::same_as<ReadView>;
      { Traits::Length(call) } -> std::same_as<ReadLength>;
      { Traits::Evaluate(call, store, context) } -> std::same_as<StatusOr<typename Traits::Result>>;
    };

template <class Call>
concept StoreReadCall = RequestTraits<Call>::kReadsStore;

}  // namespace flotilla
