#include "node/control/balancing.h"

#include <utility>
#include <vector>

#include "base/timestamp.h"
#include "shard/directory/job_edits.h"

namespace flotilla {
namespace {

constexpr Duration kTimeout = std::chrono::seconds(5);
// A transfer stops its shard for up to ten syncs. With slower syncs than this, even leadership is
// not worth that.
constexpr Duration kSlowSync = std::chrono::milliseconds(50);

// Nothing when the shard has changed since the plan: the next one knows better.
StatusOr<DirectoryEdit> Begin(const Action& action, const DirectoryImage& image, Timestamp now) {
  const ShardDescriptor* shard = image.Find(action.group);
  if (shard == nullptr || shard->epoch != action.epoch) return DirectoryEdit();
  switch (action.kind) {
    case ActionKind::kAddReplica:
    case ActionKind::kMoveReplica:
    case ActionKind::kRemoveReplica:
      return BeginMove(image,
                       {.group = action.group,
                        .from = action.from,
                        .to = action.to,
                        .learner = action.learner,
                        .placed = action.learner && !action.from},
                       action.reason, now);
    case ActionKind::kSplit:
      return BeginSplit(image, {.group = action.group, .key = action.key}, action.reason, now);
    case ActionKind::kMerge:
      return BeginMerge(image, {.left = action.group}, action.reason, now);
    case ActionKind::kTransferLeader:
    case ActionKind::kReplaceVoter:
      break;
  }
  return DirectoryEdit();
}

}  // namespace

ClusterView Balancing::View() const {
  ClusterView view = world_.watch->View(*world_.directory->image(), world_.registered(),
                                        *world_.gossip(), world_.clock->Now());
  view.wall = TimestampAt(world_.clock->WallNow());
  view.directory = world_.members();
  return view;
}

void Balancing::Look() {
  if (under_way_ || !world_.leads() || world_.scope->stopping()) return;
  under_way_ = true;
  world_.scope->Spawn(PlanAndStart());
}

bool Balancing::SampleSlowDisk() {
  const raft::LogStats before = std::exchange(sampled_, world_.log_stats());
  const auto syncs = static_cast<std::int64_t>(sampled_.syncs - before.syncs);
  return sampled_.io_under_way > kSlowSync ||
         sampled_.sync_time_total - before.sync_time_total > syncs * kSlowSync;
}

Task<> Balancing::PlanAndStart() {
  // A plan for so few shards takes less time than waking another thread.
  constexpr std::size_t kShardsPlannedInline = 8;
  ClusterView view = View();
  std::vector<Action> actions;
  if (view.shards.size() <= kShardsPlannedInline) {
    actions = MakePlan(view, options_).actions;
  } else {
    actions =
        co_await AwaitCallback<std::vector<Action>>([&](Completion<std::vector<Action>> done) {
          world_.planner->Post(
              [view = std::move(view), options = options_, done = std::move(done)]() mutable {
                done(MakePlan(view, options).actions);
              });
        });
  }
  if (SampleSlowDisk()) {
    std::erase_if(actions, [](const Action& one) { return one.purpose == Purpose::kLeaders; });
  }
  for (Action& action : actions) {
    if (world_.scope->stopping() || !world_.leads()) break;
    co_await Start(std::move(action));
  }
  under_way_ = false;
}

Task<> Balancing::Start(Action action) {
  const MonoTime deadline = world_.clock->Now() + kTimeout;
  const bool replace = action.kind == ActionKind::kReplaceVoter;
  if (replace || action.kind == ActionKind::kTransferLeader) {
    AdminRequest request = AdminRequestFor(
        replace ? AdminVerb::kReplaceVoter : AdminVerb::kTransfer, action.group, action.to);
    if (replace) request.replaced = action.from;
    // If it does not succeed, the next plan has it again.
    const AdminResult changed =
        co_await AwaitCallback<AdminResult>([&](Completion<AdminResult> done) {
          world_.admin->Execute(std::move(request), deadline, std::move(done));
        });
    changed.status.IgnoreError();
    co_return;
  }
  DirectoryEditor::Change change = [&](const DirectoryImage& image) {
    return Begin(action, image, TimestampAt(world_.clock->WallNow()));
  };
  const StatusOr<Timestamp> begun = co_await world_.editor->Edit(std::move(change), deadline);
  begun.status().IgnoreError();
}

void Balancing::Dry(NodeId draining, UniqueFunction<void(std::string)> done) const {
  ClusterView view = View();
  for (NodeView& node : view.nodes) {
    if (node.record.node == draining) node.record.role = NodeRole::kDraining;
  }
  world_.planner->Post(
      [view = std::move(view), options = options_, done = std::move(done)]() mutable {
        done(PlanText(MakePlan(view, options)));
      });
}

}  // namespace flotilla
