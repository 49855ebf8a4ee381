// OneShot: a transaction that is known from the beginning, in one request: compares, then writes
// and reads.
//
//   auto moved = client->Execute(OneShot()
//                                    .If("ada", Condition::ValueIs("1815"))
//                                    .Then(TxnOperation::Put("ada", "1816"))
//                                    .Then(TxnOperation::Get("bob"))
//                                    .Else(TxnOperation::Get("ada")));
//
// Plain data: Client::Execute() sends it.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "client/options.h"

namespace flotilla::client {

struct TxnOperation {
  enum class Kind : std::uint8_t { kPut, kDelete, kGet };

  static TxnOperation Put(std::string key, std::string value, std::chrono::milliseconds ttl = {}) {
    return {Kind::kPut, std::move(key), std::move(value), ttl};
  }
  // Deleting a missing key succeeds.
  static TxnOperation Delete(std::string key) { return {Kind::kDelete, std::move(key)}; }
  static TxnOperation Get(std::string key) { return {Kind::kGet, std::move(key)}; }
  TxnOperation In(std::string name) && {
    keyspace = std::move(name);
    return std::move(*this);
  }
  // Attaches the key of a put to a lease.
  TxnOperation WithLease(std::uint64_t id) && {
    lease_id = id;
    return std::move(*this);
  }

  Kind kind = Kind::kGet;
  std::string key = {};
  std::string value = {};                    // kPut
  std::chrono::milliseconds ttl{0};          // kPut; from the commit on; zero: never
  std::optional<std::string> keyspace = {};  // nothing: the client's
  std::uint64_t lease_id = 0;                // kPut; zero: none
};

// Up to 1,000 comparisons, and as many operations on each side.
class OneShot {
 public:
  struct Comparison {
    std::string key = {};
    Condition condition = {};
    std::optional<std::string> keyspace = {};  // nothing: the client's
  };

  // All must hold; without any they do.
  OneShot& If(std::string key, Condition condition, std::optional<std::string> keyspace = {}) {
    compare_.push_back({std::move(key), std::move(condition), std::move(keyspace)});
    return *this;
  }
  // Done in their order if all hold; later ones see the effects of earlier ones.
  OneShot& Then(TxnOperation operation) {
    success_.push_back(std::move(operation));
    return *this;
  }
  // Done if one does not.
  OneShot& Else(TxnOperation operation) {
    failure_.push_back(std::move(operation));
    return *this;
  }
  // The writes are committed only if this lock is still held; LOCK_LOST otherwise.
  OneShot& FencedBy(Fence fence) {
    fence_ = std::move(fence);
    return *this;
  }

  const std::optional<Fence>& fence() const { return fence_; }
  const std::vector<Comparison>& compare() const { return compare_; }
  const std::vector<TxnOperation>& success() const { return success_; }
  const std::vector<TxnOperation>& failure() const { return failure_; }

 private:
  std::vector<Comparison> compare_;
  std::vector<TxnOperation> success_;
  std::vector<TxnOperation> failure_;
  std::optional<Fence> fence_;
};

struct OneShotResult {
  // All comparisons held.
  bool succeeded = false;
  // Of the commit: the version of all that was written. If nothing was: as of when it read.
  Timestamp timestamp = {};
  // Of the gets that were done, in their order.
  std::vector<GetResult> results = {};
};

}  // namespace flotilla::client
