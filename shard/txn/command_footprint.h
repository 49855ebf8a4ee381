// What a command reads and writes when it runs as a transaction.
#pragma once

#include <string>

#include "kv/format/command.h"
#include "shard/api/gateway.h"
#include "shard/api/transactions.h"

namespace flotilla {

// Also copies the leases of the guards into the puts.
Status DecodeWithLeases(const WriteCall& write, kv::CommandView& command);
bool IsRange(const kv::WriteOp& op);
// Whether the operation depends on the state of its one key.
bool MustRead(const kv::WriteOp& op);
// The key whose shard records the session's result. It does not depend on the data: it is the first
// single key, or else the start of the first range.
std::string AnchorOf(const kv::CommandView& command);
// The footprint covers all branches.
TxnOptions OptionsFor(const kv::CommandView& command, const WriteGuards& guards);

}  // namespace flotilla
