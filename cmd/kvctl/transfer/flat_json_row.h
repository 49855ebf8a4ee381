// A fast parser for the usual row of JSON Lines: an object whose members are known fields with
// string values. The JSON library, which reads one byte at a time, parses all other rows and words
// all errors. Stateless.
#pragma once

#include <optional>
#include <string_view>

#include "cmd/kvctl/transfer/record.h"

namespace flotilla::kvctl {

// Returns nothing if `line` is invalid or of another form, or has a tab or a `\u` escape.
std::optional<RecordFields> ParseFlatJsonRow(std::string_view line);

}  // namespace flotilla::kvctl
