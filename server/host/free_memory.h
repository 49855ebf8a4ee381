// The allocator keeps freed memory for a long time, because that is faster. This returns it to the
// kernel before the process outgrows its budget.
#pragma once

#include <cstdint>
#include <functional>

#include "base/clock.h"

namespace flotilla {

// Does so if more than half of `memory_bytes` is resident. It may block for a moment. Returns
// whether a flood could use up the rest quickly, so that the next call should come soon.
bool ReleaseFreeMemory(std::uint64_t memory_bytes);

// The result tells whether more than five eighths of `memory_bytes` are resident. It is cheap,
// and any thread may call it.
std::function<bool()> MemoryPressureFor(std::uint64_t memory_bytes, const Clock* clock);

}  // namespace flotilla
