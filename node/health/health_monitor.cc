#include "node/health/health_monitor.h"

#include <fmt/ranges.h>
#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <utility>

#include "node/health/rules.h"

namespace flotilla {
namespace {

constexpr Duration kUnavailableAfterMin = std::chrono::seconds(5);
constexpr int kUnavailableAfterElections = 4;
constexpr Duration kStalledAfter = std::chrono::seconds(10);
// The match index stands still while a snapshot is sent, so this bound is much longer.
constexpr Duration kStalledInSnapshotsAfter = std::chrono::minutes(30);
// In addition to the silence after which a link counts as broken.
constexpr Duration kLinkProblemAfter = std::chrono::seconds(2);
// A longer gap between two samples means that this process was paused.
constexpr Duration kSampleGapMax = std::chrono::seconds(2);

void AddProblem(NodeHealth& health, Problem problem) {
  if (++health.counts[static_cast<std::size_t>(problem.kind)] <= NodeHealth::kListedPerKindMax) {
    health.problems.push_back(std::move(problem));
  }
}

std::string GroupName(GroupId group) {
  return group == kDirectoryGroup ? "the directory (group 1)"
                                  : fmt::format("shard {}", group.value());
}

Problem StalledProblem(GroupId group, NodeId node, std::string_view what) {
  return {.kind = ProblemKind::kReplicaStalled,
          .group = group,
          .node = node,
          .message = fmt::format(
              "the replica of {} on node {} does not advance: {}; see that node's log and disk",
              GroupName(group), node.value(), what)};
}

}  // namespace

HealthMonitor::HealthMonitor(Duration election_timeout, std::shared_ptr<spdlog::logger> logger)
    : unavailable_after_(
          std::max(kUnavailableAfterMin, kUnavailableAfterElections * election_timeout)),
      logger_(std::move(logger)) {}

void HealthMonitor::Sample(GroupId group, const raft::CoreStatus& status, raft::Index applied,
                           MonoTime now) {
  const MutexLock lock(mutex_);
  const auto [found, first] = progress_.try_emplace(group);
  Progress& progress = found->second;
  const Duration elapsed = first ? Duration(0) : std::min(now - progress.sampled_at, kSampleGapMax);
  progress.sampled_at = now;
  progress.leader.Update(!status.leader, raft::Index(), elapsed);
  progress.commit.Update(status.role == raft::Role::kLeader && status.commit < status.last,
                         status.commit, elapsed);
  progress.apply.Update(applied < status.commit, applied, elapsed);
  std::map<NodeId, Follower> followers;
  for (const raft::FollowerProgress& one : status.followers) {
    Follower& follower = followers[one.node] = progress.followers[one.node];
    const bool behind = one.match < status.commit && !unreachable_.contains(one.node);
    const bool snapshot = one.state == raft::FollowerProgress::State::kSnapshot;
    follower.outside_snapshots.Update(behind && !snapshot, one.match, elapsed);
    follower.total.Update(behind, one.match, elapsed);
  }
  progress.followers = std::move(followers);
}

const std::set<NodeId>* HealthMonitor::VotersOf(GroupId group) const {
  if (group == kDirectoryGroup) return &view_.directory_voters;
  const ShardDescriptor* shard = view_.directory ? view_.directory->Find(group) : nullptr;
  return shard == nullptr ? nullptr : &shard->voters;
}

std::vector<NodeId> HealthMonitor::Unreachable(const std::set<NodeId>& voters,
                                               Duration at_least) const {
  std::vector<NodeId> nodes;
  for (const auto& [node, time] : unreachable_) {
    if (time >= at_least && voters.contains(node)) nodes.push_back(node);
  }
  return nodes;
}

std::string HealthMonitor::DescribeMissingQuorum(GroupId group, Duration at_least) const {
  const std::set<NodeId>* voters = VotersOf(group);
  if (voters == nullptr) return "";
  const std::vector<NodeId> missing = Unreachable(*voters, at_least);
  if (missing.empty() || health::SpareVoters(voters->size(), voters->size() - missing.size()) >= 0)
    return "";
  std::vector<std::string> names;
  for (const NodeId node : missing) {
    const auto member = view_.members.find(node);
    names.push_back(fmt::format("node {} ({})", node.value(),
                                member == view_.members.end() ? "no address" : member->second));
  }
  return fmt::format("{} has no quorum: it needs {} of its {} voters, and {} cannot be reached",
                     GroupName(group), voters->size() / 2 + 1, voters->size(),
                     fmt::join(names, " and "));
}

std::string HealthMonitor::MissingQuorum(GroupId group) const {
  const MutexLock lock(mutex_);
  std::string missing = DescribeMissingQuorum(group, Duration(0));
  if (!missing.empty()) missing += "; if that is permanent, use `kvctl recover`";
  return missing;
}

void HealthMonitor::CheckGroup(GroupId group, NodeHealth& health, StalledReplicas& stalled) const {
  static const Progress kQuiesced;
  const auto found = progress_.find(group);
  const Progress& progress = found == progress_.end() ? kQuiesced : found->second;
  // A quiesced leader does not notice that its followers are gone, so the links decide first.
  std::string unavailable = DescribeMissingQuorum(group, kLinkProblemAfter);
  if (unavailable.empty() && progress.leader.time() >= unavailable_after_) {
    unavailable = fmt::format("{} cannot commit: node {} knows of no leader", GroupName(group),
                              view_.self.value());
  } else if (unavailable.empty() && progress.commit.time() >= unavailable_after_) {
    unavailable = fmt::format("{} cannot commit: no majority acknowledges its leader, node {}",
                              GroupName(group), view_.self.value());
  }
  if (!unavailable.empty()) {
    AddProblem(health, {ProblemKind::kShardUnavailable, group, NodeId(), std::move(unavailable)});
    health.replicas_work = false;
  }
  constexpr std::string_view kNoAcknowledgements = "it acknowledges no new entries";
  const bool reported = std::ranges::any_of(
      view_.reported_stalled, [&](const auto& by) { return by.second.contains(group); });
  if (reported || progress.apply.time() >= kStalledAfter) {
    AddProblem(health, StalledProblem(
                           group, view_.self,
                           reported ? kNoAcknowledgements : "it does not apply committed entries"));
    health.replicas_work = false;
  }
  for (const auto& [node, follower] : progress.followers) {
    if (follower.outside_snapshots.time() >= kStalledAfter ||
        follower.total.time() >= kStalledInSnapshotsAfter) {
      AddProblem(health, StalledProblem(group, node, kNoAcknowledgements));
      stalled[node].insert(group);
    }
  }
}

void HealthMonitor::CheckOtherShards(NodeHealth& health) const {
  if (unreachable_.empty() || !view_.directory) return;
  for (const auto& [group, shard] : view_.directory->shards()) {
    if (shard.Has(view_.self)) continue;
    const std::size_t missing = Unreachable(shard.voters, kLinkProblemAfter).size();
    if (missing > 0 && health::SpareVoters(shard.voters.size(), shard.voters.size() - missing) < 0)
      health.unreachable_keyspaces.insert(shard.keyspace);
  }
}

void HealthMonitor::CheckPeers(NodeHealth& health) const {
  for (const LinkStatus& link : view_.links) {
    ++health.peers;
    if (link.reachable()) ++health.live_peers;
    if (link.broken_for < kLinkProblemAfter) continue;
    if (!link.relay && !link.heard) {
      AddProblem(health, {ProblemKind::kPeerUnreachable, GroupId(), link.node,
                          fmt::format("node {} cannot reach node {}: it is down or cut off",
                                      view_.self.value(), link.node.value())});
      continue;
    }
    AddProblem(
        health,
        {ProblemKind::kLinkBroken, GroupId(), link.node,
         fmt::format("the link between node {} and node {} is broken, and {}: check the network",
                     std::min(view_.self, link.node).value(),
                     std::max(view_.self, link.node).value(),
                     link.relay ? fmt::format("node {} relays their messages", link.relay.value())
                                : "no node can relay their messages")});
  }
  for (const IdentityConflict& conflict : view_.conflicts) {
    AddProblem(health,
               {ProblemKind::kDuplicateIdentity, GroupId(), conflict.node,
                fmt::format("a process at {} claims the identity of node {} and is refused because "
                            "{}; its log says what to do",
                            conflict.address, conflict.node.value(), conflict.reason)});
  }
  health.identity_refusals = view_.identity_refusals;
}

// Searches all shards of the cluster only if they have changed.
void HealthMonitor::SetView(View view) {
  const bool same_shards = view.self == view_.self && view.directory && view_.directory &&
                           view.directory->SharesShardsWith(*view_.directory);
  view_ = std::move(view);
  if (same_shards) return;
  own_shards_.clear();
  if (!view_.directory) return;
  for (const auto& [group, shard] : view_.directory->shards()) {
    if (shard.Has(view_.self)) own_shards_.push_back(&shard);
  }
}

StalledReplicas HealthMonitor::Evaluate(View view) {
  const MutexLock lock(mutex_);
  SetView(std::move(view));
  std::erase_if(progress_, [&](const auto& one) {
    mutex_.AssertHeld();
    return !view_.active_groups.contains(one.first);
  });
  unreachable_.clear();
  for (const LinkStatus& link : view_.links) {
    if (!link.reachable()) unreachable_[link.node] = link.broken_for;
  }
  NodeHealth health;
  StalledReplicas stalled;
  if (view_.members.contains(view_.self)) {
    if (view_.closed_replicas > 0) {
      AddProblem(health,
                 {ProblemKind::kReplicaStalled, GroupId(), view_.self,
                  fmt::format("node {} lacks the file descriptors or memory to open {} of its "
                              "replicas: raise its limits, or drop a keyspace with --purge",
                              view_.self.value(), view_.closed_replicas)});
    }
    if (view_.recovering) {
      AddProblem(
          health,
          {ProblemKind::kShardUnavailable, GroupId(), view_.self,
           fmt::format(
               "a recovery is not complete on node {}: if `kvctl recover` has ended, run it again",
               view_.self.value())});
    }
    CheckGroup(kDirectoryGroup, health, stalled);
    // Replicas that the directory no longer lists are about to be removed, and have no leader.
    for (const ShardDescriptor* shard : own_shards_) {
      const KeyspaceDescriptor* keyspace = view_.directory->Find(shard->keyspace);
      if (keyspace == nullptr || keyspace->dropping) continue;
      CheckGroup(shard->group, health, stalled);
      const std::size_t live =
          shard->voters.size() - Unreachable(shard->voters, Duration(0)).size();
      if (live >= keyspace->replicas) continue;
      ++health.under_replicated_shards;
      // The alert waits for a repair, so no node counts as eligible here.
      const health::Shortage shortage = health::JudgeShortage({.wanted = keyspace->replicas,
                                                               .voters = shard->voters.size(),
                                                               .nodes = view_.members.size()});
      if (live < shard->voters.size() || shortage == health::Shortage::kAtRisk)
        ++health.degraded_shards;
    }
    CheckOtherShards(health);
    CheckPeers(health);
  }
  std::ranges::sort(health.problems, {}, [](const Problem& problem) {
    return Key(problem.kind, problem.group, problem.node);
  });
  LogChanges(health);
  report_ = std::move(health);
  return stalled;
}

void HealthMonitor::LogChanges(const NodeHealth& health) {
  std::set<Key> current;
  for (const Problem& problem : health.problems) {
    const Key key(problem.kind, problem.group, problem.node);
    if (!logged_.contains(key)) logger_->warn("{}", problem.message);
    current.insert(key);
  }
  if (current.empty() && !logged_.empty())
    logger_->info("all reported health problems are resolved");
  logged_ = std::move(current);
}

NodeHealth HealthMonitor::Report() const {
  const MutexLock lock(mutex_);
  return report_;
}

}  // namespace flotilla
