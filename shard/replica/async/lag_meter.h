// LagMeter: how much an asynchronous leader has proposed that is not committed yet, which is what
// would be lost with it.
//
// Place in the picture: part of a replica; on its raft strand.
#pragma once

#include <cstdint>
#include <deque>

#include "base/clock.h"
#include "raft/core/types.h"
#include "shard/api/replication_policy.h"

namespace flotilla {

class LagMeter {
 public:
  // An entry of the leader's, after those before.
  void Proposed(raft::Index index, std::uint64_t bytes, MonoTime now) {
    entries_.push_back({.index = index, .bytes = bytes, .at = now});
    bytes_ += bytes;
  }
  void Committed(raft::Index commit) {
    while (!entries_.empty() && entries_.front().index <= commit) {
      bytes_ -= entries_.front().bytes;
      entries_.pop_front();
    }
  }
  void Clear() {
    entries_.clear();
    bytes_ = 0;
  }

  // Nothing more is to be answered before something is committed.
  bool Reached(const LagBound& bound, MonoTime now) const {
    if (entries_.empty()) return false;
    return (bound.time > Duration(0) && now - entries_.front().at >= bound.time) ||
           (bound.bytes != 0 && bytes_ >= bound.bytes) ||
           (bound.entries != 0 && entries_.size() >= bound.entries);
  }

  bool empty() const { return entries_.empty(); }
  std::uint64_t entries() const { return entries_.size(); }
  std::uint64_t bytes() const { return bytes_; }

 private:
  struct Entry {
    raft::Index index;
    std::uint64_t bytes;
    MonoTime at;
  };
  std::deque<Entry> entries_;
  std::uint64_t bytes_ = 0;
};

}  // namespace flotilla
