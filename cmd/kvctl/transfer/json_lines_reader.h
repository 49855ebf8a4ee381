// Reads JSON Lines: one object per line.
#pragma once

#include <memory>

#include "cmd/kvctl/transfer/record_reader.h"

namespace flotilla::kvctl {

std::unique_ptr<RecordReader> OpenJsonLinesReader(TextSource& source,
                                                  const RecordReaderOptions& options);

}  // namespace flotilla::kvctl
