#include "node/recovery/recovery_plan.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <map>
#include <optional>
#include <tuple>
#include <utility>

#include "kv/format/control.h"
#include "kv/format/key_codec.h"
#include "shard/directory/job_edits.h"

namespace flotilla {
namespace {

// A group's claim to a range.
struct RangeClaim {
  ShardDescriptor shard;
  bool rebuild = false;
  bool frozen = false;
  // It would have a majority if all its voters had applied the split that creates it.
  bool may_be_new = false;
};

// A set of keys, as disjoint ranges.
class ClaimedKeys {
 public:
  // The first run of keys in [start, end) that is not in the set; nothing if there is none.
  std::optional<std::pair<std::string, std::string>> FirstGap(std::string start,
                                                              const std::string& end) const {
    auto next = ranges_.upper_bound(start);
    if (next != ranges_.begin()) start = std::max(start, std::prev(next)->second);
    for (; next != ranges_.end() && next->first == start; ++next) start = next->second;
    if (start >= end) return std::nullopt;
    return std::pair(start, next == ranges_.end() ? end : std::min(end, next->first));
  }

  void Add(const std::string& start, const std::string& end) {
    while (const auto gap = FirstGap(start, end)) ranges_.insert(*gap);
  }

 private:
  std::map<std::string, std::string> ranges_;
};

ShardDescriptor DescriptorOfReplica(GroupId group, const SurveyedReplica& replica) {
  const raft::Configuration& members = replica.applied_configuration;
  ShardDescriptor shard{.group = group,
                        .keyspace = kv::KeyspaceOf(replica.range.start),
                        .start = replica.range.start,
                        .end = replica.range.end,
                        .epoch = replica.range.epoch,
                        .voters = members.voters,
                        .learners = members.learners};
  for (const NodeId node : members.outgoing) {
    if (!shard.voters.contains(node)) shard.learners.insert(node);
  }
  return shard;
}

class RecoveryPlanner {
 public:
  RecoveryPlanner(const ReplicaSurvey& survey, const DirectoryImage& image, bool patient)
      : survey_(survey), image_(image), patient_(patient) {}

  RecoveryPlan Plan() && {
    CollectClaims();
    AssignRanges();
    EndAbandonedMerges();
    FindLostRanges();
    if (!plan_.unsettled.empty()) return {plan_.unsettled, {}, {}, {}, {}};
    for (auto& [start, claim] : assigned_) {
      (claim.rebuild ? plan_.rebuilt : plan_.kept).push_back(std::move(claim.shard));
    }
    return std::move(plan_);
  }

 private:
  void WaitFor(GroupId group, std::string_view what) {
    if (plan_.unsettled.empty()) plan_.unsettled = fmt::format("shard {} {}", group.value(), what);
  }

  void CollectClaims() {
    std::set<GroupId> with_state;
    for (const auto& [group, replicas] : survey_.groups) {
      if (group == kDirectoryGroup) continue;
      const SurveyedReplica& best = MostAdvanced(replicas);
      for (const SurveyedReplica& one : replicas) {
        plan_.highest_epoch = std::max(plan_.highest_epoch, one.range.epoch);
      }
      if (best.first_control && best.first_control <= best.commit) {
        WaitFor(group, "is applying a change of its range");
      }
      if (best.range.start.empty()) continue;
      with_state.insert(group);
      const KeyspaceDescriptor* const keyspace = image_.Find(kv::KeyspaceOf(best.range.start));
      if (keyspace != nullptr) claims_.push_back(ClaimOf(group, replicas, *keyspace));
    }
    for (const auto& [group, shard] : image_.shards()) {
      plan_.highest_epoch = std::max(plan_.highest_epoch, shard.epoch);
      const bool is_being_founded = !with_state.contains(group) && shard.epoch == kFoundedEpoch &&
                                    HasMajority(shard.voters, survey_.survivors);
      if (is_being_founded) claims_.push_back({.shard = shard});
    }
  }

  RangeClaim ClaimOf(GroupId group, const SurveyedGroup& replicas,
                     const KeyspaceDescriptor& keyspace) {
    const SurveyedReplica& best = MostAdvanced(replicas);
    RangeClaim claim{.shard = DescriptorOfReplica(group, best), .frozen = best.range.frozen};
    bool works = CanElect(replicas, survey_.survivors);
    const ShardDescriptor* const known = image_.Find(group);
    const bool outdated = known != nullptr && known->epoch > best.range.epoch;
    // The group may have moved on to the dead nodes, and left only stale replicas behind.
    if (outdated) works = works && HasMajority(known->voters, survey_.survivors);
    if (known == nullptr && JobAbout(image_, group) == nullptr) {
      // It was merged away long ago, unless the directory has missed its creation.
      std::set<NodeId> hosts;
      for (const SurveyedReplica& one : replicas) hosts.insert(one.node);
      claim.may_be_new = works && !CanElect(replicas, hosts);
      works = works && !claim.may_be_new;
    }
    if (works && outdated) WaitFor(group, "is catching up");
    if (works && best.first_control && (patient_ || LongestLog(replicas).leads)) {
      WaitFor(group, "is changing its range");
    }
    // A closed group would refuse transactions for ever if the directory has lost the drop.
    claim.rebuild = !works || (best.range.closed && !keyspace.dropping);
    return claim;
  }

  void AssignRanges() {
    const auto rank = [](const RangeClaim& claim) {
      return std::tuple(!claim.rebuild && !claim.frozen, claim.shard.epoch, claim.shard.group);
    };
    std::ranges::sort(claims_, std::greater(), rank);
    ClaimedKeys claimed;
    for (RangeClaim& claim : claims_) {
      ShardDescriptor& shard = claim.shard;
      const auto gap = claimed.FirstGap(shard.start, shard.end);
      const bool whole = gap == std::pair(shard.start, shard.end);
      if (!whole && !claim.rebuild && !claim.frozen) WaitFor(shard.group, "overlaps another shard");
      // A frozen group of which any part is claimed has been merged. It must stay as it is, because
      // a replica on its left may have to apply that merge again.
      if (!gap || (claim.frozen && !whole)) continue;
      if (claim.may_be_new && patient_) WaitFor(shard.group, "is being split off");
      claimed.Add(shard.start, shard.end);
      std::tie(shard.start, shard.end) = *gap;
      assigned_.emplace(gap->first, std::move(claim));
    }
  }

  // Only the job of a merge unfreezes its right group, and only if it has both groups intact.
  void EndAbandonedMerges() {
    RangeClaim* previous = nullptr;
    for (auto& [start, claim] : assigned_) {
      RangeClaim* left = std::exchange(previous, &claim);
      if (!claim.frozen) continue;
      if (left != nullptr && left->shard.end != start) left = nullptr;
      const JobRecord* const job = JobAbout(image_, claim.shard.group);
      const bool goes_on = left != nullptr && !left->rebuild && !claim.rebuild && job != nullptr &&
                           job->kind == JobKind::kMerge && job->group == left->shard.group;
      if (goes_on) continue;
      claim.rebuild = true;
      // Its new epoch voids a merge that is still in flight.
      if (left != nullptr && survey_.groups.contains(left->shard.group)) left->rebuild = true;
    }
  }

  // The directory's shards cover all keys, so the lost ranges keep their sizes.
  void FindLostRanges() {
    ClaimedKeys held;
    for (const auto& [start, claim] : assigned_) held.Add(start, claim.shard.end);
    for (const auto& [group, shard] : image_.shards()) {
      while (const auto gap = held.FirstGap(shard.start, shard.end)) {
        ShardDescriptor& lost = plan_.lost.emplace_back(shard);
        std::tie(lost.start, lost.end) = *gap;
        held.Add(lost.start, lost.end);
      }
    }
  }

  const ReplicaSurvey& survey_;
  const DirectoryImage& image_;
  const bool patient_;
  std::vector<RangeClaim> claims_;
  // By the start of the range.
  std::map<std::string, RangeClaim> assigned_;
  RecoveryPlan plan_;
};

}  // namespace

RecoveryPlan PlanRecovery(const ReplicaSurvey& survey, const DirectoryImage& image, bool patient) {
  return RecoveryPlanner(survey, image, patient).Plan();
}

internal::RecoveryRequest::Groups::Group OrderToLead(const ReplicaSurvey& survey, GroupId group,
                                                     Members members) {
  const SurveyedGroup& replicas = survey.groups.at(group);
  const SurveyedReplica& leader = MostAdvanced(replicas);
  internal::RecoveryRequest::Groups::Group order;
  order.set_id(group.value());
  order.set_term(leader.term.value());
  order.set_commit_index(HighestCommit(replicas).value());
  // A control entry that is not known to be committed may have been overwritten on the dead nodes.
  // The plan does not count on it, and the other group of a merge may have moved on.
  const bool cut = leader.first_control && group != kDirectoryGroup;
  order.set_last_kept_index((cut ? leader.first_control.Previous() : leader.end.index).value());
  const raft::Configuration& before = leader.configuration;
  std::vector<MemberRecord> records;
  for (const NodeId node : survey.survivors) {
    if (node != leader.node && !before.Contains(node)) continue;
    const MemberRecord* const known = members.Find(node);
    MemberRecord& record = records.emplace_back(known != nullptr ? *known : MemberRecord());
    record.node = node;
    record.promote = node != leader.node && (record.promote || before.voters.contains(node));
    if (node != leader.node) order.add_learners(node.value());
  }
  members.records = std::move(records);
  order.set_context(EncodeMembers(members));
  return order;
}

internal::RecoveryRequest::Groups::Group OrderToLeadShard(const ReplicaSurvey& survey,
                                                          const ShardDescriptor& shard,
                                                          Epoch highest_epoch) {
  internal::RecoveryRequest::Groups::Group order = OrderToLead(survey, shard.group, Members());
  order.set_control(kv::EncodeControl(
      {.expected_epoch = highest_epoch, .change = kv::ForceRange{shard.start, shard.end}}));
  return order;
}

}  // namespace flotilla
