// Lists the stored versions of one key.
#pragma once

#include <string_view>

#include "base/status.h"
#include "kv/engine/version_iterator.h"
#include "kv/types/request.h"

namespace flotilla::kv {

// Adds one page of versions, the newest first. The caller checks the iterator's status afterwards.
Status ReadHistory(VersionIterator& rows, std::string_view encoded, const HistoryRequest& request,
                   HistoryPage& page);

}  // namespace flotilla::kv
