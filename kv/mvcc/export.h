// Builds one page of an export (kv/types/export.h) from an iterator over versions.
#pragma once

#include <rocksdb/iterator.h>

#include "base/status.h"
#include "kv/types/export.h"

namespace flotilla::kv {

// Reads from `request.start` to the iterator's upper bound. Sets `page.resume` only if the page is
// full before that, and leaves `page.block` uncompressed.
Status ExportPageOf(rocksdb::Iterator& rows, const ExportRequest& request, ExportPage& page);

}  // namespace flotilla::kv
