// Carries out a vacuum pass, which kv/engine/vacuum_plan.h plans, one compaction at a time.
#pragma once

#include "base/status.h"
#include "kv/engine/engine.h"
#include "kv/store.h"

namespace flotilla::kv {

// Implements Store::CollectSlice(). Blocks, but holds the engine's mutex only briefly.
StatusOr<bool> VacuumNextSlice(Engine& engine, VacuumPass& pass);

}  // namespace flotilla::kv
