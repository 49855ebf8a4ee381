// The check before a replacement, whose swap cannot be cancelled and waits for every old shard.
#pragma once

#include <string>

#include "shard/local/local_client.h"

namespace flotilla {

// Fails unless each shard of the keyspace serves a linearizable read. The keyspace need not exist.
Task<Status> ProbeShardsToReplace(const LocalClient* client, std::string name);

}  // namespace flotilla
