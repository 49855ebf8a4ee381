// ReadCaches: the caches of one store that readers fill and the apply strand keeps current.
#pragma once

#include <memory>

#include "kv/cache/count_cache.h"
#include "kv/cache/deleted_runs.h"
#include "kv/cache/range_cache.h"
#include "kv/cache/row_cache.h"

namespace flotilla::kv {

struct ReadCaches {
  explicit ReadCaches(const std::shared_ptr<rocksdb::Cache>& block_cache)
      : rows(block_cache), ranges(block_cache) {}

  // Ends the writes that the evaluator has begun. `visible` is false if their batch has failed.
  void EndWrites(bool visible) {
    rows.EndWrite(visible);
    ranges.EndWrites(visible);
  }
  // Drops everything. No reader may be active, so hold the engine's mutex exclusively.
  void Forget() {
    rows.Forget();
    ranges.Forget();
    counts.Forget();
    deleted.Forget();
  }

  RowCache rows;
  RangeCache ranges;
  CountCache counts;
  DeletedRuns deleted;
};

}  // namespace flotilla::kv
