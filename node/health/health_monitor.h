// HealthMonitor: turns samples of the replicas and the state of the links into a list of problems,
// and logs a warning for each new one.
//
// A condition becomes a problem only when it has lasted longer than an election or a restart takes.
// Any thread; the owner passes the time in.
#pragma once

#include <spdlog/logger.h>

#include <map>
#include <memory>
#include <set>
#include <string>
#include <tuple>
#include <vector>

#include "base/clock.h"
#include "base/mutex.h"
#include "node/health/health.h"
#include "raft/core/core.h"
#include "shard/directory/image.h"
#include "shard/peers/identity_guard.h"
#include "shard/peers/peer_transport.h"

namespace flotilla {

class HealthMonitor {
 public:
  // What the node knows apart from the samples.
  struct View {
    NodeId self;
    std::shared_ptr<const DirectoryImage> directory;
    std::set<NodeId> directory_voters = {};
    std::map<NodeId, std::string> members = {};
    // One for each other member.
    std::vector<LinkStatus> links = {};
    // The groups that are not quiesced. Samples of the others are discarded.
    std::set<GroupId> active_groups = {};
    StalledReplicas reported_stalled = {};
    std::vector<IdentityConflict> conflicts = {};
    std::uint64_t identity_refusals = 0;
    // How many replicas the node has no resources to open.
    std::size_t closed_replicas = 0;
    // A disaster recovery has paused the node.
    bool recovering = false;
  };

  HealthMonitor(Duration election_timeout, std::shared_ptr<spdlog::logger> logger);

  // Records the state of a local replica. Call it about once a second for each active group.
  void Sample(GroupId group, const raft::CoreStatus& status, raft::Index applied, MonoTime now);
  // Recomputes the report. Returns the stalled followers of the groups that this node leads.
  StalledReplicas Evaluate(View view);

  NodeHealth Report() const;
  // If a majority of the group's voters cannot be reached, returns a sentence that names them;
  // otherwise returns an empty string.
  std::string MissingQuorum(GroupId group) const;

 private:
  // How long an index has not moved although it should.
  class Stall {
   public:
    void Update(bool waiting, raft::Index index, Duration elapsed) {
      time_ = waiting && index == index_ ? time_ + elapsed : Duration(0);
      index_ = index;
    }
    Duration time() const { return time_; }

   private:
    raft::Index index_;
    Duration time_{0};
  };
  struct Follower {
    Stall outside_snapshots;
    Stall total;
  };
  struct Progress {
    MonoTime sampled_at;
    Stall leader;
    Stall commit;
    Stall apply;
    std::map<NodeId, Follower> followers;
  };
  using Key = std::tuple<ProblemKind, GroupId, NodeId>;

  const std::set<NodeId>* VotersOf(GroupId group) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // The voters that have been unreachable for at least this long.
  std::vector<NodeId> Unreachable(const std::set<NodeId>& voters, Duration at_least) const
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  std::string DescribeMissingQuorum(GroupId group, Duration at_least) const
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void CheckGroup(GroupId group, NodeHealth& health, StalledReplicas& stalled) const
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void CheckOtherShards(NodeHealth& health) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void SetView(View view) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void CheckPeers(NodeHealth& health) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void LogChanges(const NodeHealth& health) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const Duration unavailable_after_;
  const std::shared_ptr<spdlog::logger> logger_;

  mutable Mutex mutex_;
  View view_ ABSL_GUARDED_BY(mutex_);
  // The shards of `view_.directory` that have a replica on this node.
  std::vector<const ShardDescriptor*> own_shards_ ABSL_GUARDED_BY(mutex_);
  // For each unreachable member, how long it has been so.
  std::map<NodeId, Duration> unreachable_ ABSL_GUARDED_BY(mutex_);
  std::map<GroupId, Progress> progress_ ABSL_GUARDED_BY(mutex_);
  NodeHealth report_ ABSL_GUARDED_BY(mutex_);
  std::set<Key> logged_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
