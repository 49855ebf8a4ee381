// Reads rows that are JSON objects.
#pragma once

#include <memory>

#include "cmd/kvctl/transfer/record_reader.h"

namespace flotilla::kvctl {

// For the forms of JsonSplitter.
std::unique_ptr<RecordReader> OpenJsonDocumentReader(TextSource& source,
                                                     const RecordReaderOptions& options);
// For one object per line.
std::unique_ptr<RecordReader> OpenJsonLinesReader(TextSource& source,
                                                  const RecordReaderOptions& options);

}  // namespace flotilla::kvctl
