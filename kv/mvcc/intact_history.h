// Whether a key has lost none of its changes after a timestamp, although that lies below the safe
// point.
//
// The collector drops only versions whose successor is at or below the safe point, and tombstones
// with all that lies beneath them. It may drop a version and keep an older one.
#pragma once

#include <cstdint>
#include <string_view>

#include "base/status.h"
#include "kv/engine/version_iterator.h"
#include "kv/types/changes.h"

namespace flotilla::kv {

enum class Intact : std::uint8_t {
  kUnknown,
  // Provided that the key was not deleted between `request.after` and the safe point.
  kUnlessDeleted,
  kYes,
};

// `safe_point` must have been read after `rows` was created.
StatusOr<Intact> FindIntact(std::string_view encoded_key, const ChangesRequest& request,
                            Timestamp safe_point, VersionIterator& rows);

}  // namespace flotilla::kv
