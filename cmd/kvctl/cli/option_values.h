// Connects kvctl's options to the shared parsers of base/, and warns about values that are valid
// but probably not intended.
#pragma once

#include <CLI/CLI.hpp>
#include <string>

#include "cmd/kvctl/cli/session.h"

namespace flotilla::kvctl {

// Transforms for Option::transform(). Each replaces the text with a decimal integer, which CLI11
// then converts, or throws CLI::ValidationError.
std::string SizeValue(const std::string& text);
std::string TimestampValue(const std::string& text);
// Also reads hexadecimal without a prefix, as etcdctl and the keys of locks show it.
std::string LeaseIdValue(const std::string& text);
inline constexpr char kNoLeaseId[] = "expected an ID from `kvctl lease grant`";

// Makes `option` read integers in decimal, and choices in either case. Other options are unchanged.
void NormalizeValues(CLI::Option& option);

// Splits and normalizes the global lists in `session.flags`, and warns about suspicious values in
// the command line that `app` has parsed: above all empty ones in a destructive command, which
// usually come from an unset shell variable. Call it before the command runs.
void ReviewOptions(const CLI::App& app, Session& session);

}  // namespace flotilla::kvctl
