// Reads a bbolt file that may be corrupt. Any thread.
//
// No page is read twice and no two elements may overlap, so the work is linear in the file's size.
// Corruption is BACKUP_DAMAGED, with a message that names the page.
#pragma once

#include <absl/functional/function_ref.h>

#include <string_view>
#include <vector>

#include "base/status.h"

namespace flotilla::archive {

using BoltVisitor = absl::FunctionRef<Status(std::string_view bucket, std::string_view key,
                                             std::string_view value)>;

// Checks only the meta pages, and that the file has all pages that they count.
Status CheckBoltHeader(std::string_view file);

// Visits the keys of all top-level buckets in order, until `visit` fails, and returns the names of
// the buckets. It skips nested buckets. All views point into `file`.
StatusOr<std::vector<std::string_view>> ReadBolt(std::string_view file, BoltVisitor visit);

}  // namespace flotilla::archive
