// OneShotTxn: a transaction that is given whole. It compares keys, and then runs one of two lists
// of operations.
//
// This is plain data that owns its keys and values, so any front end can build it.
// one_shot_runner.h runs it.
#pragma once

#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "base/bytes.h"
#include "kv/types/request.h"
#include "shard/api/footprint.h"
#include "shard/api/gateway.h"
#include "shard/api/transactions.h"
#include "shard/directory/image.h"

namespace flotilla {

struct OneShotTxn {
  struct Comparison {
    kv::KeyspaceId keyspace = kv::kDefaultKeyspace;
    std::string key;
    kv::ConditionKind kind = kv::ConditionKind::kNone;
    Timestamp version = {};  // For kVersionIs.
    std::string value = {};  // For kValueIs.

    bool HoldsFor(const kv::GetResult& found) const;
  };
  struct Get {
    kv::KeyspaceId keyspace = kv::kDefaultKeyspace;
    std::string key;
  };
  using Operation = std::variant<TxnMutation, Get>;

  std::vector<Comparison> compare;
  // Runs if all comparisons hold.
  std::vector<Operation> success;
  // Runs otherwise.
  std::vector<Operation> failure;
  // See TxnOptions.
  std::optional<Fence> fence;

  // Whether either list has a Get.
  bool Reads() const;
  TxnFootprint Footprint() const;
  // Calls `visit(keyspace, key)` for the comparisons and both lists.
  template <class Visit>
  void ForEachKey(Visit visit) const {
    const auto visit_key = [&](const auto& one) { visit(one.keyspace, one.key); };
    for (const Comparison& one : compare) visit_key(one);
    for (const Operation& one : success) std::visit(visit_key, one);
    for (const Operation& one : failure) std::visit(visit_key, one);
  }
};

struct OneShotResult {
  // Whether all comparisons held.
  bool succeeded = false;
  Timestamp timestamp = {};
  // One for each Get of the list that ran.
  std::vector<kv::GetResult> results = {};
  TxnHome home = {};
};

// Encodes the comparisons and `success` as the command of one conditional WriteCall, which saves
// the reads of a transaction:
//
//   compare a, b; put a, delete b, put c  ──▶  a batch of three writes, two of them conditional
//
// Returns nothing if there is a fence or a lease, if `success` reads or spans keyspaces, or if the
// comparisons are many, repeat a key or name a key that is not written. `failure` is ignored. The
// write may span shards; see spanning_write.h.
std::optional<Bytes> AsOneWrite(const OneShotTxn& txn);

struct BranchingOneShot {
  WriteCall write;
  // An upper bound for the total size of the values in its result.
  std::size_t result_bytes_max = 0;
};
// Encodes the whole transaction as one branching command. Returns nothing if it has a fence, if it
// writes nothing, or if AllowsBranches() says no. Without an image, it makes a delegated write.
std::optional<BranchingOneShot> AsBranchingWrite(const OneShotTxn& txn,
                                                 const DirectoryImage* image);
// The result of the transaction, from that of its branching command. It leaves `home` empty.
OneShotResult ResultOfBranches(const OneShotTxn& txn, const kv::WriteResult& written);

}  // namespace flotilla
