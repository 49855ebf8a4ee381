// How a node leaves the cluster: emptied first, and then taken off the registry.

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <utility>

#include "base/timestamp.h"
#include "raft/ahead.h"
#include "shard/directory/job_edits.h"
#include "shard/node/node_impl.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

constexpr Duration kLeavingPause = std::chrono::milliseconds(20);
constexpr Duration kLeavingFullDiskPause = std::chrono::seconds(5);

Status GoesOn(NodeId node, const JobRecord* job) {
  return Error(
      Reason::kOutcomeUnknown,
      fmt::format("node {} is still being drained and will then leave the cluster ({}): see `kvctl "
                  "job list`, and `kvctl node drain {} --dry-run` for what remains",
                  node.value(), job == nullptr ? "the node has no replicas left" : job->step,
                  node.value()));
}

// What is not known to be committed of a log that nobody else goes on with.
Status SaveLeftBehind(raft::Log* log, GroupId group, raft::Index committed, LostWrites& lost) {
  for (raft::IndexRange rest{committed.Next(), log->end(group).index.Next()}; !rest.empty();) {
    ASSIGN_OR_RETURN(const std::vector<raft::Entry> page, raft::ReadPage(log, group, rest));
    RETURN_IF_ERROR(lost.Save(group, page, LostWrites::Found::kLeftBehind));
    rest.first = page.back().index.Next();
  }
  return absl::OkStatus();
}

}  // namespace

void NodeImpl::RemoveNode(NodeId node, MonoTime deadline, UniqueFunction<void(Status)> done) {
  control_->Post([this, node, deadline, done = std::move(done)]() mutable {
    if (const Status refusal = Refusal(); !refusal.ok()) {
      done(refusal);
    } else {
      flows_->Spawn(Removed(node, deadline, std::move(done)));
    }
  });
}

Task<> NodeImpl::Removed(NodeId node, MonoTime deadline, UniqueFunction<void(Status)> done) {
  Status status = co_await Decommission(node, deadline);
  done(std::move(status));
}

Task<AdminResult> NodeImpl::AskDirectory(AdminVerb verb, NodeId node, MonoTime deadline) {
  AdminRequest request;
  request.verb = verb;
  request.group = kDirectoryGroup;
  request.node = node;
  AdminResult result = co_await AwaitCallback<AdminResult>([&](Completion<AdminResult> done) {
    admin_->Execute(std::move(request), deadline, std::move(done));
  });
  co_return result;
}

Task<Status> NodeImpl::Decommission(NodeId node, MonoTime deadline) {
  DirectoryEditor::Change change = [&](const DirectoryImage& image) {
    return BeginRole(image, {.node = node, .role = NodeRole::kDecommissioned}, "by hand",
                     TimestampAt(world_.clock->WallNow()));
  };
  const StatusOr<Timestamp> begun = co_await editor_->Edit(std::move(change), deadline);
  if (ReasonOf(begun.status()) == Reason::kNodeNotFound) {
    // It has never said where it is, and has nothing.
    AdminResult removed = co_await AskDirectory(AdminVerb::kRemove, node, deadline);
    co_return std::move(removed.status);
  }
  if (!begun.ok()) co_return begun.status();
  for (;;) {
    if (!Registered().contains(node)) co_return absl::OkStatus();
    // Who leaves is told no more of the directory, and may have it from the others.
    if (node == identity_.node && has_left_.load()) co_return absl::OkStatus();
    const std::shared_ptr<const DirectoryImage> image = map_.image();
    const JobRecord* job = DrainOf(*image, node);
    const NodeRecord* known = image->Find(node);
    const bool leaves = known != nullptr && known->role == NodeRole::kDecommissioned;
    if (job == nullptr && !leaves) {
      co_return Error(
          Reason::kCancelled,
          fmt::format("node {} remains a member: its removal was cancelled", node.value()));
    }
    if (world_.clock->Now() + kLeavingPause >= deadline) co_return GoesOn(node, job);
    const bool go_on = co_await SleepFor(kLeavingPause);
    if (!go_on) co_return StoppingError();
  }
}

// ---- the node that has left --------------------------------------------------------------------

Status NodeImpl::Refusal() const {
  if (flows_->stopping()) return StoppingError();
  return state_.load() == NodeState::kLeft ? LeftError() : absl::OkStatus();
}

// Somebody has told who the members are. Who leaves is perhaps not told so by the directory itself,
// whose leader no more speaks to it.
void NodeImpl::HearOfMembers(const Members& members) {
  const std::shared_ptr<Replica> directory = FindReplica(kDirectoryGroup);
  if (members.records.empty() || !directory || directory->leader()) return;
  // They were the members before this node became one: who tells it has been away since.
  if (members.next_node <= identity_.node) return;
  const bool among = members.Find(identity_.node) != nullptr;
  // Of who has yet to hear anything of the directory, others may not have heard either.
  if (!among && !Registered().empty()) has_left_.store(true);
}

void NodeImpl::NoteWhetherLeft() {
  const std::shared_ptr<Replica> directory = FindReplica(kDirectoryGroup);
  if (has_left_.load() && directory && directory->leader() &&
      Registered().contains(identity_.node)) {
    has_left_.store(false);
  }
  const bool left = has_left_.load();
  NodeState expected = left ? NodeState::kServing : NodeState::kLeft;
  const NodeState now = left ? NodeState::kLeft : NodeState::kServing;
  if (!state_.compare_exchange_strong(expected, now)) return;
  if (left) {
    world_.logger->warn(
        "node {} is no longer a member of cluster {:016x}: run `kvctl lost-writes list` against "
        "this node to check for writes that no other node has, then stop it; to join again it "
        "needs an empty data directory",
        identity_.node.value(), identity_.cluster.value());
  } else {
    world_.logger->info("node {} is still a member of the cluster", identity_.node.value());
  }
  router_->SetLeft(left);
  // Of the shards that have gone on without it this node hears no more.
  if (left) disk_->Post([this] { KeepLeftBehind(); });
  TellWatchers();
}

void NodeImpl::KeepLeftBehind() {
  Status failed;
  for (const std::shared_ptr<Replica>& replica : Replicas()) {
    if (!replica->store().answered_ahead()) continue;
    const Status kept =
        SaveLeftBehind(log_.get(), replica->id(), replica->group().committed(), *lost_writes_);
    if (!kept.ok()) failed = kept;
  }
  if (failed.ok() || stopping_.load() || !has_left_.load()) return;
  world_.logger->warn("lost writes cannot be saved yet; will retry: {}", MessageOf(failed));
  disk_->After(kLeavingFullDiskPause, [this] { KeepLeftBehind(); });
}

}  // namespace flotilla
