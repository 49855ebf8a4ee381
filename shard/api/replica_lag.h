// How far replicas are behind their group's leader, in entries, bytes and time.
//
// Place in the picture: for people and for placing reads; bounds on what may be lost are not kept
// by this. ArrivalTimes is part of a replica; on its raft strand.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <vector>

#include "base/clock.h"
#include "raft/core/types.h"

namespace flotilla {

// What a replica has yet to acknowledge of its leader's log.
struct ReplicaLag {
  std::uint64_t entries = 0;
  std::uint64_t bytes = 0;
  Duration time{};  // the age of the oldest of these entries, at most

  bool operator==(const ReplicaLag&) const = default;
};

// About when which entries came to a leader's log: where that ended at some moments. The older
// these are, the further they lie apart.
class ArrivalTimes {
 public:
  // The log ends at `last`. Often; what comes after it is noted then.
  void Note(raft::Index last, MonoTime now) {
    if (!samples_.empty() && samples_.back().last == last) {
      samples_.back().at = now;
    } else if (samples_.empty() || now - samples_.back().at >= kApart) {
      if (samples_.size() == kSamplesMax) Thin();
      samples_.push_back({.last = last, .at = now});
    }
  }
  void Clear() { samples_.clear(); }

  // How long ago the entry after `match` came: at most, unless it is older than all that is noted.
  Duration AgeBeyond(raft::Index match, MonoTime now) const {
    const auto after =
        std::upper_bound(samples_.begin(), samples_.end(), match,
                         [](raft::Index index, const Sample& one) { return index < one.last; });
    if (samples_.empty()) return Duration(0);
    return now - (after == samples_.begin() ? after : after - 1)->at;
  }

 private:
  static constexpr Duration kApart = std::chrono::milliseconds(10);
  static constexpr std::size_t kSamplesMax = 128;

  struct Sample {
    raft::Index last;
    MonoTime at;
  };

  // Of the older half every second one goes.
  void Thin() {
    std::size_t kept = 1;
    for (std::size_t i = 2; i < samples_.size(); ++i) {
      if (i >= samples_.size() / 2 || i % 2 == 0) samples_[kept++] = samples_[i];
    }
    samples_.resize(kept);
  }

  std::vector<Sample> samples_;  // ascending
};

}  // namespace flotilla
