// The allocator keeps freed memory for a long time, because that is faster. This returns it to the
// kernel before the process outgrows its budget.
#pragma once

#include <cstdint>

namespace flotilla {

// Does so if more than `resident_bytes_max` is resident. It may block for a moment.
void ReleaseFreeMemoryAbove(std::uint64_t resident_bytes_max);

}  // namespace flotilla
