// Moves a split key to where a path such as /registry/pods/ begins or ends. Clients watch and list
// such paths, and each further shard in one makes that slower.
#pragma once

#include <absl/functional/function_ref.h>

#include <algorithm>
#include <cmath>
#include <string>
#include <vector>

#include "kv/format/key_codec.h"

namespace flotilla::kv {

// Returns a bound of the shortest path around `middle` that leaves a sixteenth of the shard on
// either side, or else `middle`. Only keyspaces with revisions are taken to have paths.
// `share_below` gives the part of the shard, from 0 to 1, that lies below an encoded key.
inline std::string PrefixBoundaryNear(std::string middle,
                                      absl::FunctionRef<double(const std::string&)> share_below) {
  constexpr double kOffCenterMax = 7.0 / 16;
  constexpr int kDepthMax = 8;
  KeyspaceId keyspace;
  std::string key;
  if (!DecodeKey(middle, keyspace, key) || !HasRevisions(keyspace)) return middle;
  std::size_t slash = key.find('/');
  for (int depth = 0; depth < kDepthMax && slash != std::string::npos; ++depth) {
    const std::string start = EncodeKey(keyspace, key.substr(0, slash) + '/');
    const std::string end = EncodeKey(keyspace, key.substr(0, slash) + char{'/' + 1});
    const double start_off = std::abs(share_below(start) - 0.5);
    const double end_off = std::abs(share_below(end) - 0.5);
    if (start_off <= kOffCenterMax || end_off <= kOffCenterMax)
      return start_off <= end_off ? start : end;
    slash = key.find('/', slash + 1);
  }
  return middle;
}

// The same for the middle of a sorted sample of encoded keys, which is not empty.
inline std::string PrefixBoundaryIn(const std::vector<std::string>& keys) {
  return PrefixBoundaryNear(keys[keys.size() / 2], [&](const std::string& bound) {
    const auto below = std::ranges::lower_bound(keys, bound) - keys.begin();
    return static_cast<double>(below) / static_cast<double>(keys.size());
  });
}

}  // namespace flotilla::kv
