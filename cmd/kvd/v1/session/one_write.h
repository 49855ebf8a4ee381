// OneWrite: an Execute that asks for no more than one atomic write, as that.
//
//   compare a, b; put a, delete b, put c  ──▶  a batch of three, two of which have conditions
//
// Such a write looks at its conditions and takes effect in one entry of its shard's log, where a
// transaction would read first. Over several shards it is a transaction all the same
// (shard/txn/spanning_write.h).
#pragma once

#include <optional>

#include "base/bytes.h"
#include "cmd/kvd/v1/codec/txn_codec.h"

namespace flotilla {

// Encoded, as of a WriteCall. Nothing: `plan` reads, compares what it does not write, compares a
// key twice or many of them, or is about several keyspaces. The side that is run when a comparison
// fails is not looked at.
std::optional<Bytes> AsOneWrite(const DecodedExecute& plan);

}  // namespace flotilla
