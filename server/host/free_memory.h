// The allocator keeps freed memory for a long time, because that is faster. This returns it to the
// kernel before the process outgrows its budget.
#pragma once

#include <cstdint>
#include <functional>

#include "base/clock.h"

namespace flotilla {

// Does so if more than `resident_bytes_max` is resident. It may block for a moment.
void ReleaseFreeMemoryAbove(std::uint64_t resident_bytes_max);

// The result tells whether more than three quarters of `memory_bytes` are resident. It is cheap,
// and any thread may call it.
std::function<bool()> MemoryPressureFor(std::uint64_t memory_bytes, const Clock* clock);

}  // namespace flotilla
