// Counts and sums the visible rows of a range.
#pragma once

#include <cstdint>

#include "base/status.h"
#include "kv/engine/version_iterator.h"
#include "kv/format/user_range.h"
#include "kv/types/request.h"

namespace flotilla::kv {

// Adds the rows from the iterator's position to its upper bound to the page. Stops earlier, and
// sets the page's continuation, once it has examined as much as one request may.
Status CountRows(VersionIterator& rows, const UserRange& range, const AggregateRequest& request,
                 std::uint64_t now_ms, AggregatePage& page);

}  // namespace flotilla::kv
