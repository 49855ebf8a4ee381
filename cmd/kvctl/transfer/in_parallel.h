// Overlaps many small blocking calls.
#pragma once

#include <cstddef>
#include <functional>

#include "base/status.h"

namespace flotilla::kvctl {

// Calls `work` for each index below `count`, on several threads, and waits for them. After an error
// it starts no more calls, and returns that error.
Status InParallel(std::size_t count, const std::function<Status(std::size_t)>& work);

}  // namespace flotilla::kvctl
