// Reads that have missed the caches are repeated on the executor's threads for disk reads.
#pragma once

#include <functional>
#include <vector>

#include "base/executor.h"
#include "shard/request/pending_batch.h"

namespace flotilla {

// Divides `reads` into parts, and calls `serve` for each on those threads, concurrently.
void PostDiskReads(Executor& executor, std::vector<Ticket> reads,
                   const std::function<void(const std::vector<Ticket>&)>& serve);

}  // namespace flotilla
