// Reads CSV as RFC 4180 defines it, and as spreadsheets and people save it.
#pragma once

#include <memory>

#include "cmd/kvctl/transfer/record_reader.h"

namespace flotilla::kvctl {

// Reads up to the header, which determines the separator and the columns.
StatusOr<std::unique_ptr<RecordReader>> OpenCsvReader(TextSource& source,
                                                      const RecordReaderOptions& options);

}  // namespace flotilla::kvctl
