// NodeManagement: wires and starts the parts that report to the directory, act on what it says, and
// schedule garbage collection. Their tasks end with the core's scope.
//
// Its methods run on the control strand, unless they say otherwise.
#pragma once

#include <memory>

#include "node/control/control_plane.h"
#include "node/control/directory_reporter.h"
#include "node/control/directory_service.h"
#include "node/control/load_reporter.h"
#include "node/control/load_sampler.h"
#include "node/control/quota_monitor.h"
#include "node/control/replication_watch.h"
#include "node/node_core.h"
#include "shard/peers/gossip_service.h"
#include "shard/replica/hosting/replica_ticker.h"
#include "shard/vacuum/gc_coordinator.h"

namespace flotilla {

class NodeManagement {
 public:
  // The pointers outlive this object. `start` is when the node began to open.
  NodeManagement(NodeCore* core, ReplicaTicker* ticker, GossipService* gossip, MonoTime start);

  void Start() { load_->Start(); }

  void OnDirectoryChange();
  // This node has become the leader of the group.
  void OnLeadership(GroupId group);
  void OnLivenessChange() { load_->ReportSoon(); }
  void OnChildOpened() { reporter_->ReportShards(/*all=*/false); }
  void OnReplicaRetired(GroupId group) { sampler_->Forget(group); }
  // A recovery no longer pauses the node.
  void OnResume();
  void Housekeep(bool full);

  // See Node::ChangeDirectory(). Any thread.
  void ChangeDirectory(DirectoryCall call, MonoTime deadline,
                       UniqueFunction<void(DirectoryAnswer)> done);
  // Removes the node from the cluster; see Node::RemoveReplica(). Any thread.
  void Decommission(NodeId node, MonoTime deadline, UniqueFunction<void(Status)> done) {
    core_->RunAdmitted(service_->Decommission(node, deadline), std::move(done));
  }
  // The edit of `image` that creates the keyspace. Any thread.
  StatusOr<DirectoryEdit> PlanKeyspace(const DirectoryImage& image, const KeyspaceSpec& spec) const;
  // Measures the stores of all replicas. Any thread.
  void MeasureSizes(Closure done) {
    sampler_->MeasureSizes(core_->replicas()->All(), std::move(done));
  }

  GcCoordinator* gc() const { return gc_.get(); }

 private:
  void MakeControl(GossipService* gossip);
  void MakeGc(MonoTime start);
  void ReportNodeAndRunJobs();

  NodeCore* const core_;
  ReplicaTicker* const ticker_;
  std::unique_ptr<ReplicationWatch> replication_;
  std::unique_ptr<ControlPlane> control_plane_;
  std::unique_ptr<DirectoryCallService> service_;
  std::unique_ptr<DirectoryReporter> reporter_;
  std::unique_ptr<LoadSampler> sampler_;
  std::unique_ptr<LoadReporter> load_;
  std::unique_ptr<GcCoordinator> gc_;
  std::unique_ptr<QuotaMonitor> quotas_;
};

}  // namespace flotilla
