// Gives an empty location to exactly one cluster.
//
// Not every store has conditional writes. So each contender writes a claim file and then lists the
// claims, and only one that sees no other writes the marker.
#pragma once

#include "archive/files.h"

namespace flotilla::archive {

// Returns the location's marker, which is `fresh` if it was empty. BAD_REQUEST if it holds other
// files, and WRONG_CLUSTER if it belongs to another cluster.
Task<StatusOr<Marker>> ClaimLocation(ObjectStore* store, Marker fresh);

}  // namespace flotilla::archive
