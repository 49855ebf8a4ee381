// ShardMap: which group holds a key, by the directory's stream of changes.
//
// A copy that lags costs a hop and never a wrong answer: the node that is asked forwards. Pure
// data; not synchronized. Internal to the library.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "base/types.h"

namespace flotilla::v1 {
class WatchDirectoryResponse;
}  // namespace flotilla::v1

namespace flotilla::client {

class ShardMap {
 public:
  void Apply(const v1::WatchDirectoryResponse& change);

  // `keyspace` empty: "default". 0: not known.
  GroupId Locate(std::string_view keyspace, std::string_view key) const;

  bool Holds(GroupId group) const { return places_.contains(group); }
  // The nodes that have a replica of it; null: not known.
  const std::vector<NodeId>* ReplicasOf(GroupId group) const {
    const auto found = places_.find(group);
    return found == places_.end() ? nullptr : &found->second.replicas;
  }

 private:
  // Where a shard begins: by its first slot, or by its first key.
  struct Start {
    std::uint32_t keyspace = 0;
    std::uint32_t slot = 0;
    std::string key;
    auto operator<=>(const Start&) const = default;
  };
  struct Shard {
    GroupId group;
    std::string end;  // exclusive; empty: the keyspace's
    std::uint32_t past_last_slot = 0;
  };
  struct Place {
    Start start;
    std::vector<NodeId> replicas;
  };
  struct Keyspace {
    std::uint32_t id = 0;
    bool hashed = false;
  };

  void Erase(GroupId group);

  std::map<std::string, Keyspace, std::less<>> keyspaces_;  // by name; not those that are dropped
  std::map<Start, Shard> shards_;
  std::map<GroupId, Place> places_;
};

}  // namespace flotilla::client
