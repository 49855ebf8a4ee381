// ReplicaChoice: which of a shard's replicas a read goes to that any of them may answer.
//
// Of two drawn at random the one that is less busy, by what this client has there and how long its
// answers take: load spreads, and no client runs after the node that was idle a moment ago. One
// that lags far behind the others is left alone, but for a look now and then; and so is the leader,
// who has the writes.
//
// Pure but for its random numbers; not synchronized. Internal to the library.
#pragma once

#include <cstddef>
#include <map>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/random.h"

namespace flotilla::client {

class ReplicaChoice {
 public:
  explicit ReplicaChoice(Random random) : random_(random) {}

  struct Candidate {
    std::string address;
    std::size_t open = 0;  // requests that it owes an answer
    bool leads = false;
  };
  // Of one or more.
  const std::string& Pick(const std::vector<Candidate>& candidates);

  // It has answered a read, which took so long and was so old.
  void Answered(const std::string& address, Duration took, Duration staleness);

 private:
  struct Known {
    double took = 0;  // seconds; smoothed, as all here
    double staleness = 0;
  };
  double CostOf(const Candidate& candidate) const;

  Random random_;
  std::map<std::string, Known> known_;
};

}  // namespace flotilla::client
