// ControlPlane: what a node does while it leads the directory. It collects the load reports of all
// nodes, runs the balancer on them, and carries out the jobs.
//
// It exists on every node. Where the directory has another leader, it forwards queries there. All
// methods run on the strand of the scope.
#pragma once

#include <functional>
#include <memory>
#include <set>

#include "base/clock.h"
#include "base/task.h"
#include "node/control/balancing.h"
#include "node/control/cluster_watch.h"
#include "node/control/job_runner.h"
#include "raft/peer_calls.h"
#include "shard/admin/admin.h"
#include "shard/datadir/local_identity.h"
#include "shard/directory/calls.h"
#include "shard/directory/editor.h"
#include "shard/peers/address_book.h"
#include "shard/peers/gossip_service.h"
#include "shard/replica/hosting/replica_registry.h"

namespace flotilla {

class ControlPlane {
 public:
  // See NodeOptions.
  struct Options {
    bool balance = true;
    BalancerOptions balancer;
  };
  // The pointers outlive the control plane.
  struct World {
    Executor* executor = nullptr;
    const Clock* clock = nullptr;
    TaskScope* scope = nullptr;
    raft::PeerCalls* calls = nullptr;
    const LocalIdentity* identity = nullptr;
    const AddressBook* addresses = nullptr;
    const GossipService* gossip = nullptr;
    const Directory* directory = nullptr;
    DirectoryEditor* editor = nullptr;
    Admin* admin = nullptr;
    const ReplicaRegistry* replicas = nullptr;
    std::function<raft::LogStats()> log_stats = [] { return raft::LogStats(); };
    // While it returns true, jobs and the balancer stand still.
    std::function<bool()> paused = [] { return false; };
    const LocalClient* client = nullptr;
  };
  using Done = UniqueFunction<void(DirectoryAnswer)>;

  // Handles PeerMethod::kNodeStats, kSurvey and kPlan.
  ControlPlane(const Options& options, const World& world);

  // Takes the next steps of the directory's jobs, if this node leads.
  void RunJobs() { jobs_.Look(); }
  // If this node leads the directory, records its own `stats`, runs the balancer when that is due,
  // and returns true. Call it with every load report.
  bool Step(const NodeStats& stats);
  // Something has changed that the balancer may have to act on.
  void OnActivity() { quiet_steps_ = 0; }
  // Whether the directory was edited since the last step as its leader. A move of the oracle's
  // window is no edit.
  bool HasUnseenEdits() const;
  // Whether this node leads and the balancer has had news lately.
  bool busy() const;

  // The cluster's members as of the last entry that this node has applied to the directory.
  Members CommittedMembers() const;
  // Those of them that vote on the directory.
  std::set<NodeId> CommittedVoters() const;

  // The load of all shards, and the balancer's plan, as the directory's leader has them.
  void Survey(MonoTime deadline, Done done);
  void Plan(const PlanCall& call, MonoTime deadline, Done done);

 private:
  void HandlePeerCalls();
  bool BalancerIsDue();
  // Decommissions the nodes that left the cluster without a job, so that no job waits for them.
  void NoteRemovals();
  Task<> RecordRemovals(Members members);
  // Calls the directory's leader, which is another node. `decode` fills in the response.
  void AskLeader(raft::PeerMethod method, Bytes body, MonoTime deadline,
                 Status (*decode)(const Bytes&, DirectoryAnswer&), Done done);
  bool leads() const { return world_.replicas->Leads(kDirectoryGroup); }

  const bool balance_;
  const World world_;
  const std::unique_ptr<Strand> planner_;
  ClusterWatch cluster_;
  JobRunner jobs_;
  Balancing balancing_;
  bool leading_ = false;  // at the last step
  int quiet_steps_ = 0;   // since the last news
  std::uint64_t seen_edition_ = 0;
  bool recording_removals_ = false;
};

}  // namespace flotilla
