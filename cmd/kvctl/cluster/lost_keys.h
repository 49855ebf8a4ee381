// LostKeys: what lost writes come to, key by key: what is to be written again.
//
// Pure, so that it can be tested. Of the writes of a key the last one counts. Where it is not known
// whether that took effect, as it had a condition, the key is left out.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "base/types.h"
#include "flotilla/v1/cluster.pb.h"

namespace flotilla::kvctl {

struct LostValue {
  std::optional<std::string> value;  // nothing: it was deleted
  std::uint64_t expires_at_ms = 0;   // since the epoch; 0: never
  bool certain = true;
};

class LostKeys {
 public:
  // In the order in which the leader took them in. Those of keyspaces that have been dropped are
  // left out.
  void Add(const v1::LostWrite& write);

  // By keyspace and key.
  const std::map<std::pair<std::string, std::string>, LostValue>& keys() const { return keys_; }
  std::size_t dropped() const { return dropped_; }
  // Of ranges: what they deleted is not known.
  std::size_t range_deletions() const { return range_deletions_; }

 private:
  std::map<std::pair<std::string, std::string>, LostValue> keys_;
  std::size_t dropped_ = 0;
  std::size_t range_deletions_ = 0;
};

// What there is of a key now.
struct NewestVersion {
  Timestamp timestamp;  // zero: there is none
  bool exists = false;
};

// When the key is written again. kUnchanged: if nobody has written it since `oldest`, the first of
// the lost writes.
enum class ReplayMode : std::uint8_t { kUnchanged, kIfAbsent, kOverwrite };
bool MayReplay(ReplayMode mode, const NewestVersion& now, Timestamp oldest);

}  // namespace flotilla::kvctl
