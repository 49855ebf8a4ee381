// Applies the rule on missing replicas (node/health/rules.h) to the API's messages, for
// `kvctl status` and the doctor. It is pure.
#pragma once

#include <cstdint>
#include <vector>

#include "flotilla/v1/directory.pb.h"
#include "node/health/rules.h"

namespace flotilla::health {

// A member that responds.
struct LiveNode {
  // Null if it is not known.
  const v1::NodeDescriptor* descriptor = nullptr;
  std::uint64_t stored_bytes = 0;
};

// A keyspace that has shards with fewer voters than it asks for.
struct KeyspaceShortage {
  const v1::Keyspace* keyspace = nullptr;
  std::vector<const v1::Shard*> shards = {};
  // The first of those with the fewest voters, and the verdict on it.
  const v1::Shard* worst = nullptr;
  Shortage verdict = Shortage::kNone;
};

// The results point to the arguments' messages.
std::vector<KeyspaceShortage> FindShortages(const std::vector<const v1::Keyspace*>& keyspaces,
                                            const std::vector<const v1::Shard*>& shards,
                                            const std::vector<LiveNode>& nodes);

// Pointers to the elements of a container.
template <class Container>
std::vector<const typename Container::value_type*> PointersTo(const Container& elements) {
  std::vector<const typename Container::value_type*> pointers;
  for (const auto& element : elements) pointers.push_back(&element);
  return pointers;
}

}  // namespace flotilla::health
