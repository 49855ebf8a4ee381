// Ingester: applies the log entries that hold a TxnIngest step, by adding a table file to the
// database.
//
// The file is durable before the applied index is. The database is therefore flushed first, so that
// after a crash no earlier entry is evaluated against the file's rows. The entry itself is applied
// again, and recognizes its rows by their timestamp.
//
// Apply strand.
#pragma once

#include <rocksdb/write_batch.h>

#include <string>

#include "base/status.h"
#include "kv/apply/applied_state.h"
#include "kv/apply/applier.h"
#include "kv/cache/read_caches.h"
#include "kv/engine/engine.h"
#include "kv/format/txn_command.h"
#include "kv/store/flusher.h"

namespace flotilla::kv {

class Ingester {
 public:
  Ingester(const StoreOptions& options, Engine& engine, ReadCaches& caches, const Locks& locks,
           AppliedState& applied, Applier& applier, Flusher& flusher)
      : options_(options),
        engine_(engine),
        caches_(caches),
        locks_(locks),
        applied_(applied),
        applier_(applier),
        flusher_(flusher) {}

  // Applies an entry for which IsIngestBatch() holds, and completes its proposal.
  Status Apply(raft::AppliedEntry& applied);

 private:
  // Adds the rows of the indexes of expiries and leases to `batch`.
  StatusOr<WriteResult> Evaluate(const TxnCommand& command, Timestamp at,
                                 rocksdb::WriteBatch& batch);
  // Writes the rows that belong to this group to a table at `path`, and counts them in `result`.
  Status BuildTable(const TxnCommand& command, std::string_view block, const std::string& path,
                    rocksdb::WriteBatch& batch, WriteResult& result);
  Status AddTable(const std::string& path);

  const StoreOptions& options_;
  Engine& engine_;
  ReadCaches& caches_;
  const Locks& locks_;
  AppliedState& applied_;
  Applier& applier_;
  Flusher& flusher_;
};

}  // namespace flotilla::kv
