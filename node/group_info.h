// Collects the GroupInfo of a node's replicas, each on its own raft strand. Any thread may call it.
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "base/function.h"
#include "node/node.h"
#include "shard/replica/replica.h"

namespace flotilla {

// `complete` adds what a replica cannot know, and runs on that replica's raft strand. `done` runs
// on any strand, or inline if there are no replicas. A replica that stops meanwhile is left out.
void CollectGroupInfo(const std::vector<std::shared_ptr<Replica>>& replicas,
                      std::function<void(GroupInfo&)> complete,
                      UniqueFunction<void(std::vector<GroupInfo>)> done);

}  // namespace flotilla
