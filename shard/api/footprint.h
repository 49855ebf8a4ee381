// TxnFootprint: everything that a request may use, declared before its transaction begins.
//
// The server knows this for the requests that it retries itself. It lets their retries lock in
// order, and share a commit (shard/txn/combiner.h).
#pragma once

#include <compare>
#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>

#include "base/clock.h"
#include "kv/types/request.h"
#include "shard/api/write_guards.h"

namespace flotilla {

struct KeySet {
  using Key = std::pair<kv::KeyspaceId, std::string>;
  // Bits.
  using Access = std::uint8_t;
  static constexpr Access kRead = 1;
  static constexpr Access kWrite = 2;
  struct Range {
    kv::KeyspaceId keyspace;
    std::string start;
    // Exclusive. Empty means the end of the keyspace.
    std::string end;

    bool Contains(const Key& key) const {
      return key.first == keyspace && key.second >= start && (end.empty() || key.second < end);
    }
    std::strong_ordering operator<=>(const Range&) const = default;
  };

  std::map<Key, Access> keys = {};
  // A range counts as written. Two holders of a shared lock on it could not write inside it.
  std::set<Range> ranges = {};

  std::size_t size() const { return keys.size() + ranges.size(); }
  // It copies the keys, and ignores an empty range.
  void Add(kv::KeyspaceId keyspace, const kv::KeySpan& span, Access access);
  void Add(const KeySet& other);
  // The keys and ranges that `other` does not name with at least the same access.
  KeySet Without(const KeySet& other) const;
  // Whether `other` uses a key that this set may write.
  bool Blocks(const KeySet& other) const;
};

struct TxnFootprint {
  enum class Mode : std::uint8_t {
    // The transaction takes no locks. A commit in several parts fails with TXN_CONFLICT instead of
    // waiting for one, because the intents of its other parts could cause a deadlock.
    kOptimistic,
    // All keys are locked, and the transaction is part of a combined commit.
    kCombined,
    // All keys are locked for this transaction alone.
    kAlone,
  };

  KeySet keys = {};
  // The leases that it may attach keys to, as far as they are known.
  std::set<LeaseId> leases = {};
  // The largest timestamp that it compares a version with, or reads at.
  Timestamp newest_named = {};
  kv::Session session = {};
  // Transactions::Begin() sets it, so all attempts of a request must share one footprint.
  Mode mode = Mode::kOptimistic;
  // The request has been sent to a delegate, or this node is that delegate.
  enum class Delegation : std::uint8_t { kNone, kSent, kReceived };
  Delegation delegation = Delegation::kNone;
  MonoTime delegated_at = {};
  // The combiner has found no conflict for the first attempt.
  bool uncontended = false;
  // Its combined commit has failed because one of the sessions has a result already.
  bool may_be_repeated = false;
};

}  // namespace flotilla
