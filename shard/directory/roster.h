// The roster (proto/flotilla/internal/roster.proto): lookups and edits. The functions are pure.
#pragma once

#include <functional>
#include <string_view>

#include "flotilla/internal/roster.pb.h"
#include "shard/directory/edits.h"

namespace flotilla {

// Empty if the directory has none.
const internal::Roster& RosterOf(const DirectoryImage& image);
// The entry of a node that has recorded itself, or null.
const internal::RosterEntry* FindRosterEntry(const DirectoryImage& image, NodeId node);
// The entry that waits for a new node at this address, or null.
const internal::RosterEntry* FindAnnouncement(const DirectoryImage& image,
                                              std::string_view address);

// The edit that applies `change`, and drops what concerns nodes that have left. VERSION_MISMATCH
// before cluster version 19; BAD_REQUEST if the roster would outgrow its limit.
using RosterChange = std::function<Status(internal::Roster&)>;
StatusOr<DirectoryEdit> EditRoster(const DirectoryImage& image, const RosterChange& change);

// For a node's first record: gives it the entry that waits for it, if any, and a learner's role.
DirectoryEdit ClaimAnnouncement(const DirectoryImage& image, NodeRecord& node);

}  // namespace flotilla
