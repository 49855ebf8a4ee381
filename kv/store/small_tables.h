// Merges the small tables that ingestions leave. Each takes a file descriptor, and RocksDB never
// compacts tables that overlap no others.
#pragma once

#include "base/status.h"
#include "kv/engine/engine.h"

namespace flotilla::kv {

// Merges one run of adjacent small tables if they fill a table of the usual size. With `last`, no
// more are expected, and a shorter run is merged too. Blocks.
Status MergeSmallTables(Engine& engine, const StoreOptions& options, bool last);

}  // namespace flotilla::kv
