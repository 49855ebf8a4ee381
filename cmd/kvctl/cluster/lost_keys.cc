#include "cmd/kvctl/cluster/lost_keys.h"

#include "base/timestamp.h"

namespace flotilla::kvctl {

void LostKeys::Add(const v1::LostWrite& write) {
  if (write.keyspace().empty()) {
    ++dropped_;
    return;
  }
  if (write.kind() == v1::LOST_WRITE_KIND_DELETE_RANGE) {
    ++range_deletions_;
    for (auto one = keys_.lower_bound({write.keyspace(), write.key()}); one != keys_.end(); ++one) {
      if (one->first.first != write.keyspace()) break;
      if (!write.end().empty() && one->first.second >= write.end()) break;
      one->second = {.value = std::nullopt, .certain = !write.conditional()};
    }
    return;
  }
  LostValue& lost = keys_[{write.keyspace(), write.key()}];
  lost = {.value = std::nullopt, .certain = !write.conditional()};
  if (write.kind() != v1::LOST_WRITE_KIND_PUT) return;
  lost.value = write.value();
  if (!write.has_ttl()) return;
  lost.expires_at_ms = MillisecondsOf(Timestamp(write.timestamp())) +
                       static_cast<std::uint64_t>(write.ttl().seconds()) * 1000 +
                       static_cast<std::uint64_t>(write.ttl().nanos()) / 1'000'000;
}

bool MayReplay(ReplayMode mode, const NewestVersion& now, Timestamp oldest) {
  switch (mode) {
    case ReplayMode::kUnchanged:
      return now.timestamp < oldest;
    case ReplayMode::kIfAbsent:
      return !now.exists;
    case ReplayMode::kOverwrite:
      return true;
  }
  return false;
}

}  // namespace flotilla::kvctl
