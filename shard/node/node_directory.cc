// The directory, as this node sees and changes it.

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <set>
#include <utility>

#include "base/timestamp.h"
#include "shard/node/node_impl.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

// Whose replication the call has changed.
std::optional<ReplicationConcern> ConcernOf(const DirectoryCall& call,
                                            const DirectoryImage& image) {
  if (const auto* own = std::get_if<SetReplicationCall>(&call)) {
    return ReplicationConcern{.group = own->group};
  }
  const auto* alter = std::get_if<AlterKeyspaceCall>(&call);
  if (alter == nullptr || !alter->replication) return std::nullopt;
  const KeyspaceDescriptor* keyspace = image.FindKeyspace(alter->name);
  if (keyspace == nullptr) return std::nullopt;
  return ReplicationConcern{.keyspace = keyspace->id, .group = {}};
}

// Nodes that no shard is to begin on. Whom gossip does not know was stopped, or has been dead for
// long; or this node, `self`, has only just begun to listen.
std::set<NodeId> AwayNow(const DirectoryImage& image, const gossip::GossipView& gossip, NodeId self,
                         std::uint64_t now_ms) {
  constexpr std::uint64_t kHearsAllWithinMs =
      std::chrono::duration_cast<std::chrono::milliseconds>(ClusterWatch::kDeadAfter).count();
  const gossip::Member* own = gossip.Find(self);
  // Its incarnation is when it began.
  const bool knows_all =
      own != nullptr && now_ms > own->standing.incarnation.value() + kHearsAllWithinMs;
  std::set<NodeId> away;
  for (const auto& [id, node] : image.nodes()) {
    const gossip::Member* member = gossip.Find(id);
    if (member != nullptr ? !member->standing.present() : knows_all) away.insert(id);
  }
  return away;
}

}  // namespace

NodeImpl::WatchId NodeImpl::WatchDirectory(std::function<void()> watcher) {
  std::lock_guard lock(watchers_mutex_);
  const WatchId id = next_watch_++;
  watchers_.emplace(id, std::move(watcher));
  return id;
}

void NodeImpl::EndWatch(WatchId watch) {
  std::lock_guard lock(watchers_mutex_);
  watchers_.erase(watch);
}

void NodeImpl::TellWatchers() {
  std::lock_guard lock(watchers_mutex_);
  for (const auto& [id, watcher] : watchers_) watcher();
}

// On the apply strand of group 1.
void NodeImpl::OnDirectoryChange() {
  TellWatchers();
  // While the node is opened there is nobody to tell.
  if (!started_.load() || look_at_directory_.exchange(true)) return;
  control_->Post([this] {
    look_at_directory_.store(false);
    if (stopping_.load()) return;
    FollowClusterVersion();
    editor_->OnChange();
    router_->OnDirectoryChange();
    FoundGroups();
    RetireStrangers(false);
    RecordSelf();
    jobs_->Look();
    replication_->LookAtAll();
    if (Leads(kDirectoryGroup)) TellSoon();
  });
}

void NodeImpl::RefreshDirectory(MonoTime deadline, UniqueFunction<void(Status)> done) {
  control_->Post([this, deadline, done = std::move(done)]() mutable {
    if (const Status refusal = Refusal(); !refusal.ok()) {
      done(refusal);
    } else {
      flows_->Spawn(Refreshed(deadline, std::move(done)));
    }
  });
}

void NodeImpl::ChangeDirectory(DirectoryCall call, MonoTime deadline,
                               UniqueFunction<void(DirectoryAnswer)> done) {
  control_->Post([this, call = std::move(call), deadline, done = std::move(done)]() mutable {
    if (const Status refusal = Refusal(); !refusal.ok()) {
      DirectoryAnswer answer;
      answer.status = refusal;
      done(std::move(answer));
    } else {
      flows_->Spawn(Changed(std::move(call), deadline, std::move(done)));
    }
  });
}

Task<> NodeImpl::Refreshed(MonoTime deadline, UniqueFunction<void(Status)> done) {
  Status status = co_await editor_->Refresh(deadline);
  done(std::move(status));
}

Task<> NodeImpl::Changed(DirectoryCall call, MonoTime deadline,
                         UniqueFunction<void(DirectoryAnswer)> done) {
  DirectoryAnswer answer;
  if (std::holds_alternative<PlanCall>(call) || std::holds_alternative<SurveyCall>(call)) {
    LookAt(call, answer);
    const NodeId leader = LeaderNamedBy(answer.status);
    if (!leader || leader == identity_.node) {
      done(std::move(answer));
    } else if (const auto* plan = std::get_if<PlanCall>(&call)) {
      AskForPlan(leader, *plan, deadline, std::move(done));
    } else {
      AskForSurvey(leader, deadline, std::move(done));
    }
    co_return;
  }
  DirectoryEditor::Change change = [&](const DirectoryImage& image) {
    const auto now = world_.clock->WallNow();
    const std::shared_ptr<const gossip::GossipView> gossip = GossipView();
    const std::set<NodeId> away = AwayNow(image, *gossip, identity_.node, MillisecondsOf(now));
    StatusOr<DirectoryEdit> edit = EditFor(call, image, TimestampAt(now), answer, away);
    if (!edit.ok()) return edit;
    // A node that has published no limit is assumed to be like this one.
    const Status fits = CheckReplicaCapacity(image, *edit, [&](NodeId node) {
      const std::uint32_t published = PublishedReplicasMax(gossip->Find(node));
      return published != 0 ? published : options_.capacity.replicas_max;
    });
    if (!fits.ok()) edit = fits;
    return edit;
  };
  const StatusOr<Timestamp> edited = co_await editor_->Edit(std::move(change), deadline);
  answer.status = edited.status();
  if (edited.ok()) {
    answer.version = *edited;
    const std::optional<ReplicationConcern> concern = ConcernOf(call, *map_.image());
    // Also when nothing was to be changed: somebody may have given up waiting for it.
    if (concern) answer.unsettled = co_await replication_->Settle(*concern, *edited, deadline);
  }
  done(std::move(answer));
}

// What only the directory's leader knows.
void NodeImpl::LookAt(const DirectoryCall& call, DirectoryAnswer& answer) {
  if (!Leads(kDirectoryGroup)) {
    const std::shared_ptr<Replica> replica = FindReplica(kDirectoryGroup);
    answer.status = NotLeaderError(kDirectoryGroup, replica ? replica->leader() : NodeId());
  } else if (const auto* plan = std::get_if<PlanCall>(&call)) {
    answer.text = balancing_->Dry(plan->node);
  } else {
    answer.shards = watch_.Survey(*map_.image());
  }
}

}  // namespace flotilla
