#include "node/verify/comparison.h"

#include <utility>

#include "base/planted.h"

namespace flotilla {

ReplicaComparison::ReplicaComparison(const std::set<NodeId>& members) : active_(members) {
  for (const NodeId node : members) replicas_.try_emplace(node);
}

void ReplicaComparison::Exclude(NodeId node, const Status& why) {
  if (active_.erase(node) > 0) replicas_.at(node).excluded = why;
}

void ReplicaComparison::Record::AddDifference(StatePart part, std::string_view key) {
  if (part != StatePart::kKeys) {
    ReplicaDifference& all = other_parts[part];
    all.part = part;
    ++all.count;
    if (!key.empty() && (all.first.empty() || key < all.first)) all.first = key;
    if (key > all.last) all.last = key;
    return;
  }
  const bool adjacent = !equal_since || *equal_since == key;
  equal_since.reset();
  if (!ranges.empty() && ranges.back().last == key) return;
  if (ranges.empty() || (!adjacent && ranges.size() < kRangesMax)) {
    ranges.push_back({.first = std::string(key)});
  }
  ranges.back().last = key;
  ++ranges.back().count;
}

void ReplicaComparison::Compare(StatePart part, std::string_view key, const Digests& digests) {
  const auto digest_of = [&](NodeId node) {
    const auto found = digests.find(node);
    return found == digests.end() ? std::nullopt : std::optional(found->second);
  };
  std::map<std::optional<std::uint64_t>, std::size_t> votes;
  for (const NodeId node : active_) ++votes[digest_of(node)];
  if (Planted(Plant::kVerifyTrustsFirst)) votes = {{digest_of(*active_.begin()), active_.size()}};
  bool has_majority = false;
  for (const auto& [digest, count] : votes) has_majority |= 2 * count > active_.size();
  for (const NodeId node : active_) {
    Record& replica = replicas_.at(node);
    if (2 * votes[digest_of(node)] <= active_.size()) {
      replica.outvoted |= has_majority;
      replica.AddDifference(part, key);
    } else if (!replica.equal_since && !replica.ranges.empty() &&
               replica.ranges.back().last != key) {
      replica.equal_since = key;
    }
  }
}

void ReplicaComparison::SkipEqualKeys() {
  for (auto& [node, replica] : replicas_) replica.equal_since = "";
}

std::vector<ReplicaReport> ReplicaComparison::Reports() const {
  std::vector<ReplicaReport> reports;
  for (const auto& [node, replica] : replicas_) {
    ReplicaReport report{.node = node, .differences = replica.ranges};
    for (const auto& [part, difference] : replica.other_parts) {
      report.differences.push_back(difference);
    }
    if (!replica.excluded.ok()) {
      report.detail = MessageOf(replica.excluded);
    } else if (!CanContinue()) {
      report.detail = "there was no other replica to compare it with";
    }
    if (ReasonOf(replica.excluded) == Reason::kDataDamaged) {
      report.verdict = ReplicaVerdict::kCorrupt;
    } else if (!report.differences.empty()) {
      report.verdict = replica.outvoted ? ReplicaVerdict::kDiffers : ReplicaVerdict::kNoMajority;
    } else if (active_.contains(node) && CanContinue()) {
      report.verdict = ReplicaVerdict::kEqual;
    }
    reports.push_back(std::move(report));
  }
  return reports;
}

}  // namespace flotilla
