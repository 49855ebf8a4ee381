// Upgrader: reports the versions of all nodes, and raises the cluster version.
//
// Finalizing has three steps, and may be repeated after a failure in any of them:
//   1. Every node must respond and support the target version.
//   2. Every node durably marks its data directory, so that an older binary refuses to open it.
//   3. The directory gets the new version row.
// Step 2 guarantees that no binary ever finds a row that it cannot decode.
//
// Nodes are asked by address, because release 0.1.0 answers an unknown address call with an error
// but ignores an unknown call on a stream.
//
// All methods run on the strand of the scope.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/task.h"
#include "raft/transport/transport.h"
#include "shard/api/cluster_version.h"
#include "shard/datadir/identity.h"
#include "shard/directory/directory.h"
#include "shard/directory/editor.h"

namespace flotilla {

// Decides what the responses of the nodes mean for a cluster at version `active`.
UpgradeStatus PlanUpgrade(ClusterVersion active, std::vector<NodeVersions> nodes);

class Upgrader {
 public:
  struct Options {
    std::string binary_version;
    ClusterVersion newest;
  };
  // The pointers outlive the upgrader.
  struct World {
    raft::Transport* transport = nullptr;
    const Clock* clock = nullptr;
    TaskScope* scope = nullptr;
    const Directory* directory = nullptr;
    DirectoryEditor* editor = nullptr;
    std::function<Identity()> identity;
    // The address of every member, this node included.
    std::function<std::map<NodeId, std::string>()> members;
    // Durably raises Identity::data_version. `done` runs on the strand.
    std::function<void(ClusterVersion, UniqueFunction<void(Status)> done)> require;
  };
  using Done = UniqueFunction<void(StatusOr<UpgradeStatus>)>;

  Upgrader(Options options, World world);

  // Works without a quorum: a node that does not respond is reported as a blocker.
  Task<> Report(MonoTime deadline, Done done);
  // Succeeds without a change if the cluster is at the target version. VERSION_MISMATCH names the
  // blockers. The errors of DirectoryEditor::Edit() apply too.
  Task<> Finalize(MonoTime deadline, Done done);

  // Handles PeerMethod::kVersions.
  void OnRequest(const Bytes& body, UniqueFunction<void(StatusOr<Bytes>)> reply);

 private:
  ClusterVersion Active() const;
  Task<UpgradeStatus> Survey(ClusterVersion require, MonoTime deadline);
  Task<StatusOr<UpgradeStatus>> Raise(MonoTime deadline);

  const Options options_;
  const World world_;
};

}  // namespace flotilla
