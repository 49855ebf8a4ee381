// MemoryGate: lets the node wait for a share of the process's memory. Any thread.
#pragma once

#include <cstddef>
#include <functional>
#include <memory>

#include "base/clock.h"
#include "base/executor.h"

namespace flotilla {

// The memory is reserved for as long as a copy of it exists.
using MemoryGrant = std::shared_ptr<const void>;
// Calls `done` once there is room for `bytes`, or with null after the deadline.
using MemoryGate = std::function<void(std::size_t bytes, MonoTime deadline,
                                      UniqueFunction<void(MemoryGrant)> done)>;

}  // namespace flotilla
