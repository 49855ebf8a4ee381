#include "node/node_coordination.h"

#include <functional>
#include <utility>

#include "shard/replica/replica.h"

namespace flotilla {
namespace {

// The directory's leader ends expired leases, and its other voters are ready to take over.
LeaseMonitor::Duty LeaseDutyOf(NodeCore* core) {
  const std::shared_ptr<Replica> directory = core->replicas()->Find(kDirectoryGroup);
  if (directory && directory->leads()) return LeaseMonitor::Duty::kActive;
  const bool votes = directory && directory->configuration().IsVoter(core->router()->self());
  return votes ? LeaseMonitor::Duty::kStandby : LeaseMonitor::Duty::kNone;
}

std::set<NodeId> DirectoryVotersOf(NodeCore* core) {
  const std::shared_ptr<Replica> directory = core->replicas()->Find(kDirectoryGroup);
  return directory ? directory->configuration().voters : std::set<NodeId>();
}

}  // namespace

NodeCoordination::NodeCoordination(NodeCore* core, NodeManagement* management)
    : feeds_(core->world().feeds, core->world().executor, core->client()),
      leases_({.executor = core->world().executor,
               .client = core->client(),
               .calls = core->calls(),
               .transactions = &core->txns()->registry(),
               .feeds = &feeds_,
               .change_directory = std::bind_front(&NodeManagement::ChangeDirectory, management),
               .duty = std::bind_front(LeaseDutyOf, core),
               .directory_voters = std::bind_front(DirectoryVotersOf, core),
               .seed = core->world().seed + 2}) {}

void NodeCoordination::OnDirectoryChange() {
  feeds_.OnDirectoryChange();
  leases_.Poll();
}

void NodeCoordination::Stop(Closure done) {
  feeds_.Stop([this, done = std::move(done)]() mutable { leases_.Stop(std::move(done)); });
}

}  // namespace flotilla
