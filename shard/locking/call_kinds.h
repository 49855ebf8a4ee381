// What a replica and its locks need to know about each kind of request.
//
// Every function that depends on the kind is an exhaustive visit, so a new alternative of
// GatewayCall does not compile until it is handled here. Pure functions; any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <variant>

#include "shard/api/gateway.h"
#include "shard/request/pending_batch.h"

namespace flotilla {

// How a replica handles a request. Switch over it without a default.
enum class CallHandling : std::uint8_t {
  kWrite,        // a WriteCall
  kRead,         // any read that takes no locks; ReadAnswers() evaluates it
  kLockingGet,   // a BatchGetCall with a lock
  kLockingScan,  // a ScanCall with a lock
  kTxnRecord,    // a TxnRecordCall
  kUnlock,       // an UnlockCall
};
CallHandling HandlingOf(const GatewayRequest& request);

// The transaction that waits while this request is blocked, and the first encoded key that the
// request touches. Nothing if the request belongs to no transaction.
struct BlockedTxn {
  LockOwner owner;
  std::string key;
};
std::optional<BlockedTxn> BlockedTxnOf(const GatewayRequest& request);

// The encoded key that represents the request in the sample for load-based splitting. Empty if
// requests of its kind are not sampled.
std::string LoadSampleKeyOf(const GatewayRequest& request);

// The encoded command of a ticket that is known to be a write.
inline std::string_view WriteCommandOf(const Ticket& write) {
  return std::get<WriteCall>(write.request().call).command.view();
}

}  // namespace flotilla
