// TimestampWatch: takes timestamps from nodes all the time, whatever happens to them, and knows
// what must not come: one that was given before, or one that is not above all that anybody had
// received when it was asked for. The commits of writes are held to the same.
//
// TTLs, retention and transaction deadlines are differences of timestamps. While all clocks are
// sane, it therefore also checks that no two timestamps are further apart than the real time from
// the first request to the second response: a key would expire early by the excess.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "base/types.h"
#include "tests/sim/loads/roamer.h"
#include "tests/sim/world/event_loop.h"
#include "tests/sim/world/sim_cluster.h"

namespace flotilla::sim {

class TimestampWatch {
 public:
  TimestampWatch(EventLoop* loop, SimCluster* cluster, std::uint64_t seed);

  void Start() {
    roamer_.Start([this] { Ask(); });
  }
  void End() { roamer_.End(); }

  // The newest that anybody has received.
  Timestamp newest() const { return newest_; }
  // These were given, to somebody who asked when newest() was `before`.
  void Note(Timestamp before, Timestamp first, std::uint64_t count);

  // How often a node has answered.
  std::uint64_t answers() const { return answers_; }
  const std::string& failure() const { return failure_; }

 private:
  void Ask();
  void CheckPace(MonoTime asked, Timestamp given);

  EventLoop* const loop_;
  const SimCluster* const cluster_;
  Roamer roamer_;
  Timestamp newest_;
  std::map<Timestamp, Timestamp> given_;  // first -> last
  // The least that a timestamp has been ahead of the real time of its request.
  std::optional<Duration> least_offset_;
  std::uint64_t answers_ = 0;
  std::string failure_;
};

}  // namespace flotilla::sim
