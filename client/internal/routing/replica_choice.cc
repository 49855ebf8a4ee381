#include "client/internal/routing/replica_choice.h"

#include "base/check.h"

namespace flotilla::client {
namespace {

// The weight of the newest answer.
constexpr double kNewest = 0.1;
// What an answer takes at least: nodes that are equally idle shall look so.
constexpr double kTookMin = 0.001;
// One that is so old counts as if it took that long.
constexpr double kFarBehind = 2;
// And a leader as if it took so much longer: it helps out when the others are overrun.
constexpr double kLeads = 1;
// One that looks bad is drawn all the same now and then: it may be better by now.
constexpr double kSecondLook = 0.02;

}  // namespace

double ReplicaChoice::CostOf(const Candidate& candidate) const {
  const auto known = known_.find(candidate.address);
  double took = kTookMin;
  if (known != known_.end()) {
    took += known->second.took;
    if (known->second.staleness > kFarBehind) took += known->second.staleness;
  }
  if (candidate.leads) took += kLeads;
  return took * static_cast<double>(candidate.open + 1);
}

const std::string& ReplicaChoice::Pick(const std::vector<Candidate>& candidates) {
  CHECK(!candidates.empty());
  const std::size_t one = random_.Below(candidates.size());
  if (candidates.size() == 1 || random_.Chance(kSecondLook)) return candidates[one].address;
  const std::size_t other = (one + 1 + random_.Below(candidates.size() - 1)) % candidates.size();
  const bool first = CostOf(candidates[one]) <= CostOf(candidates[other]);
  return candidates[first ? one : other].address;
}

void ReplicaChoice::Answered(const std::string& address, Duration took, Duration staleness) {
  const auto [at, fresh] = known_.try_emplace(address);
  Known& known = at->second;
  const double weight = fresh ? 1 : kNewest;
  known.took += weight * (InSeconds(took) - known.took);
  known.staleness += weight * (InSeconds(staleness) - known.staleness);
}

}  // namespace flotilla::client
