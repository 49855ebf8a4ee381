#include "shard/admin/departure_monitor.h"

#include <vector>

#include "raft/ahead.h"
#include "shard/replica/replica.h"

namespace flotilla {
namespace {

constexpr Duration kSaveRetryPause = std::chrono::seconds(5);

Status SaveLogAfter(raft::Log* log, GroupId group, raft::Index committed, LostWrites& lost) {
  for (raft::IndexRange rest{committed.Next(), log->end(group).index.Next()}; !rest.empty();) {
    ASSIGN_OR_RETURN(const std::vector<raft::Entry> page, raft::ReadPage(log, group, rest));
    RETURN_IF_ERROR(lost.Save(group, page, LostWrites::Found::kLeftBehind));
    rest.first = page.back().index.Next();
  }
  return absl::OkStatus();
}

}  // namespace

void DepartureMonitor::OnMembersFromPeer(const Members& members) {
  const NodeId self = world_.identity->node();
  const std::shared_ptr<Replica> directory = world_.replicas->Find(kDirectoryGroup);
  if (members.records.empty() || !directory || directory->leader()) return;
  // The list is older than this node's admission: the peer has been away since.
  if (members.next_node <= self) return;
  // If this node has heard nothing of the directory yet, others may not have heard of it either.
  if (members.Find(self) == nullptr && !world_.addresses->MemberIds().empty()) {
    world_.addresses->set_has_left(true);
  }
}

void DepartureMonitor::Poll() {
  const NodeId self = world_.identity->node();
  if (world_.addresses->has_left() && world_.replicas->LeaderOf(kDirectoryGroup) &&
      world_.addresses->MemberIds().contains(self)) {
    world_.addresses->set_has_left(false);
  }
  const bool left = world_.addresses->has_left();
  if (left) {
    if (!world_.lifecycle->Transition(NodeState::kServing, NodeState::kLeft)) return;
    world_.logger->warn(
        "node {} is no longer a member of cluster {:016x}: run `kvctl lost-writes list` against "
        "this node to check for writes that no other node has, then stop it; to join again it "
        "needs an empty data directory",
        self.value(), world_.identity->Get().cluster.value());
    world_.disk->Post([this] { SaveUncommitted(); });
  } else {
    if (!world_.lifecycle->Transition(NodeState::kLeft, NodeState::kServing)) return;
    world_.logger->info("node {} is still a member of the cluster", self.value());
  }
  world_.on_change(left);
}

void DepartureMonitor::SaveUncommitted() {
  Status failed;
  for (const std::shared_ptr<Replica>& replica : world_.replicas->All()) {
    if (!replica->store().answered_ahead()) continue;
    const Status saved =
        SaveLogAfter(world_.log, replica->id(), replica->group().committed(), *world_.lost_writes);
    if (!saved.ok()) failed = saved;
  }
  if (failed.ok() || world_.lifecycle->stopping() || !world_.addresses->has_left()) return;
  world_.logger->warn("lost writes cannot be saved yet; will retry: {}", MessageOf(failed));
  world_.disk->After(kSaveRetryPause, [this] { SaveUncommitted(); });
}

}  // namespace flotilla
