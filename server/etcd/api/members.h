// etcd's members, as the directory's roster gives them.
//
// The members are the nodes that serve this API, and those that a client has announced. The
// functions that take a Node may be called from any thread.
#pragma once

#include <cstdint>
#include <vector>

#include "node/health/catch_up.h"
#include "server/etcd/api/backend.h"
#include "shard/directory/roster.h"

namespace flotilla::etcd {

std::uint64_t MemberIdOf(const DirectoryImage& image, NodeId node);
// Zero if there is no such member, or if it has not started yet.
NodeId NodeOfMember(const DirectoryImage& image, std::uint64_t id);
// In the order of their ids.
std::vector<pb::Member> MembersOf(const Node& node, const DirectoryImage& image);

// The node's entry, which is added if it has none.
internal::RosterEntry& EntryOf(internal::Roster& roster, const DirectoryImage& image, NodeId node);
// Runs on the backend's strand until its scope stops.
Task<> KeepMemberPublished(Backend* backend);

}  // namespace flotilla::etcd
