// AtOnce: whether a log entry can be applied without waiting for the disk.
//
// Purpose: a lone write is applied by the thread that learns of its commit, and nobody is woken for
// it (raft/apply_pump.h); but that thread has other groups to look after, too. So all that the
// entry would read must be in memory: in the row cache, the table of changes, or RocksDB's own
// caches. A row that leaves a cache in between costs a wait, and nothing else.
//
// Apply strand.
#pragma once

#include <cstdint>
#include <string_view>

#include "base/types.h"
#include "kv/cache/change_table.h"
#include "kv/cache/recent_intents.h"
#include "kv/cache/row_cache.h"
#include "kv/engine/database.h"
#include "kv/format/command.h"
#include "kv/format/txn_command.h"
#include "kv/txn/locks.h"

namespace flotilla::kv {

class AtOnce {
 public:
  AtOnce(const Database& database, const RowCache& rows, const ChangeTable& changes,
         const RecentIntents& intents, const Locks& locks)
      : database_(database), rows_(rows), changes_(changes), intents_(intents), locks_(locks) {}

  // `payload`: of a kCommand entry. `next_expiry_ms`: as the store has it.
  bool Applies(std::string_view payload, std::uint64_t next_expiry_ms);

 private:
  bool Applies(const CommandView& command);
  bool Applies(const TxnCommand& command);
  bool Applies(const TxnPrepare& prepare, Timestamp as_of);
  // What the transaction holds in [first, last] can be turned into versions.
  bool Resolves(TxnId txn, std::string_view first, std::string_view last, Timestamp commit);
  bool IsRead(std::string_view encoded_key);
  bool IsKnownSince(std::string_view encoded_key, Timestamp limit) {
    return changes_.IsUnchangedAfter(encoded_key, limit) || IsRead(encoded_key);
  }

  const Database& database_;
  const RowCache& rows_;
  const ChangeTable& changes_;
  const RecentIntents& intents_;
  const Locks& locks_;
  int looks_ = 0;  // for rows of the entry
  CommandView command_;
  TxnCommand txn_command_;
};

}  // namespace flotilla::kv
