// SimBucket: a simulated object store for backups, with latency and failures.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "archive/object_store.h"
#include "base/random.h"
#include "tests/sim/world/event_loop.h"

namespace flotilla::sim {

class SimBucket {
 public:
  SimBucket(EventLoop* loop, std::uint64_t seed) : loop_(loop), random_(seed) {}

  // A connection. The bucket outlives its use.
  std::shared_ptr<archive::ObjectStore> Open();

  std::map<std::string, std::string>& objects() { return objects_; }
  // Each operation fails by this chance. Half of the failed writes take effect nevertheless.
  void set_failure_chance(double chance) { failure_chance_ = chance; }
  // Writes that would exceed it fail with DESTINATION_FULL.
  void set_capacity(std::uint64_t bytes) { capacity_ = bytes; }
  std::uint64_t bytes() const;

 private:
  class Connection;

  EventLoop* const loop_;
  Random random_;
  std::map<std::string, std::string> objects_;
  double failure_chance_ = 0;
  std::uint64_t capacity_ = UINT64_MAX;
};

}  // namespace flotilla::sim
