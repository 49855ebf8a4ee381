#include "client/internal/routing/shard_map.h"

#include <iterator>
#include <utility>

#include "base/stable_hash.h"
#include "flotilla/v1/directory.pb.h"

namespace flotilla::client {
namespace {

// A key's slot is the upper 16 bits of its hash.
constexpr unsigned kSlotShift = 48;

}  // namespace

void ShardMap::Erase(GroupId group) {
  const auto place = places_.find(group);
  if (place == places_.end()) return;
  // Another shard may have taken the place.
  const auto shard = shards_.find(place->second.start);
  if (shard != shards_.end() && shard->second.group == group) shards_.erase(shard);
  places_.erase(place);
}

void ShardMap::Apply(const v1::WatchDirectoryResponse& change) {
  if (change.whole()) *this = {};
  for (const std::uint32_t id : change.erased_keyspaces()) {
    std::erase_if(keyspaces_, [id](const auto& one) { return one.second.id == id; });
  }
  for (const v1::Keyspace& keyspace : change.keyspaces()) {
    if (keyspace.dropping()) {
      keyspaces_.erase(keyspace.name());
    } else {
      keyspaces_[keyspace.name()] = {.id = keyspace.id(),
                                     .hashed = keyspace.partitioning() == v1::PARTITIONING_HASH};
    }
  }
  for (const std::uint64_t group : change.erased_shards()) Erase(GroupId(group));
  for (const v1::Shard& shard : change.shards()) {
    const GroupId group(shard.group_id());
    Erase(group);
    Place place{.start = {.keyspace = shard.keyspace_id(),
                          .slot = shard.first_slot(),
                          .key = shard.start()},
                .replicas = {}};
    for (const std::uint64_t node : shard.voters()) place.replicas.emplace_back(node);
    for (const std::uint64_t node : shard.learners()) place.replicas.emplace_back(node);
    shards_[place.start] = {
        .group = group, .end = shard.end(), .past_last_slot = shard.past_last_slot()};
    places_[group] = std::move(place);
  }
}

GroupId ShardMap::Locate(std::string_view keyspace, std::string_view key) const {
  const auto in = keyspaces_.find(keyspace.empty() ? "default" : keyspace);
  if (in == keyspaces_.end()) return {};
  const bool hashed = in->second.hashed;
  Start at{.keyspace = in->second.id, .slot = 0, .key = {}};
  if (hashed) {
    at.slot = static_cast<std::uint32_t>(StableHash(key) >> kSlotShift);
  } else {
    at.key = key;
  }
  const auto next = shards_.upper_bound(at);
  if (next == shards_.begin()) return {};
  const auto& [start, shard] = *std::prev(next);
  const bool within =
      start.keyspace == at.keyspace &&
      (hashed ? at.slot < shard.past_last_slot : shard.end.empty() || at.key < shard.end);
  return within ? shard.group : GroupId();
}

}  // namespace flotilla::client
