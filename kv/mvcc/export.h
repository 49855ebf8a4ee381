// Builds one page of an export (kv/types/export.h) from an iterator over versions.
#pragma once

#include "base/status.h"
#include "kv/engine/version_iterator.h"
#include "kv/types/export.h"

namespace flotilla::kv {

// Reads from `request.start` to the iterator's upper bound. Sets `page.resume` only if the page is
// full before that, and leaves `page.block` uncompressed.
Status ExportPageOf(VersionIterator& rows, const ExportRequest& request, ExportPage& page);

}  // namespace flotilla::kv
