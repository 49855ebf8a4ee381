#include "client/internal/routing/topology_watcher.h"

#include <map>
#include <utility>

#include "flotilla/v1/directory.pb.h"

namespace flotilla::client {
namespace {

// The stream is opened once the responding node has changed this often. With a single group, it
// changes only after an election.
constexpr std::uint32_t kLeaderChangesBeforeWatch = 2;
// The minimum time between two streams, and between two requests for the members.
constexpr Duration kWatchInterval = std::chrono::seconds(1);
constexpr Duration kMembersInterval = std::chrono::milliseconds(500);

// The stream keeps its observer alive, and may outlive the listener.
class WeakDirectoryObserver final : public DirectoryObserver {
 public:
  explicit WeakDirectoryObserver(std::weak_ptr<TopologyWatcher::Listener> listener)
      : listener_(std::move(listener)) {}

  void OnDirectory(const v1::WatchDirectoryResponse& change) override {
    if (const auto listener = listener_.lock()) listener->OnDirectory(change);
  }
  void OnDirectoryClosed(const Status& status) override {
    if (const auto listener = listener_.lock()) listener->OnDirectoryClosed(status);
  }

 private:
  const std::weak_ptr<TopologyWatcher::Listener> listener_;
};

std::vector<MemberAddress> MembersAfter(std::vector<MemberAddress> before,
                                        const v1::WatchDirectoryResponse& change) {
  std::map<NodeId, MemberAddress> by_node;
  if (!change.whole()) {
    for (MemberAddress& member : before) by_node[member.node] = std::move(member);
  }
  for (const std::uint64_t node : change.erased_nodes()) by_node.erase(NodeId(node));
  for (const v1::NodeDescriptor& node : change.nodes()) {
    const auto zone = node.labels().find("zone");
    by_node[NodeId(node.node_id())] = {
        .node = NodeId(node.node_id()),
        .address = node.address(),
        .zone = zone == node.labels().end() ? std::string() : zone->second};
  }
  std::vector<MemberAddress> members;
  for (auto& [node, member] : by_node) members.push_back(std::move(member));
  return members;
}

}  // namespace

TopologyWatcher::TopologyWatcher(Connector* connector, Duration request_timeout, Routes* routes,
                                 std::function<std::weak_ptr<Listener>()> listener)
    : connector_(connector),
      request_timeout_(request_timeout),
      routes_(routes),
      listener_(std::move(listener)) {}

void TopologyWatcher::OnServedByLeader(const std::string& address, GroupId group, NodeId leader,
                                       MonoTime now) {
  const bool address_unknown =
      shard_map_.Holds(group) ? routes_->Leads(group, leader) : routes_->Answered(leader, address);
  if (address_unknown) RequestMembers(address, now);
  if (watch_ || directory_unsupported_) return;
  if (last_leader_ && leader != last_leader_) ++leader_changes_;
  last_leader_ = leader;
  if (leader_changes_ >= kLeaderChangesBeforeWatch) WatchDirectory(address, now);
}

void TopologyWatcher::OnLeaderHint(const std::string& address, GroupId group, NodeId leader,
                                   MonoTime now) {
  WatchDirectory(address, now);
  if (shard_map_.Holds(group) && routes_->Leads(group, leader)) RequestMembers(address, now);
}

void TopologyWatcher::OnDirectory(const v1::WatchDirectoryResponse& change) {
  shard_map_.Apply(change);
  if (change.whole()) routes_->ForgetLeaders();
  if (change.whole() || !change.nodes().empty() || !change.erased_nodes().empty()) {
    routes_->SetMembers(MembersAfter(routes_->Members(), change));
  }
  for (const std::uint64_t group : change.erased_shards()) routes_->ForgetLeader(GroupId(group));
}

// The shard map is kept: most of it is still right, and the next stream corrects the rest.
void TopologyWatcher::OnDirectoryClosed(const Status& status) {
  watch_.reset();
  if (ReasonOf(status) == Reason::kUnimplemented) directory_unsupported_ = true;
}

void TopologyWatcher::OnMembers(const StatusOr<std::vector<MemberAddress>>& members) {
  members_requested_ = false;
  if (members.ok()) routes_->SetMembers(*members);
}

void TopologyWatcher::Stop() {
  if (watch_) std::exchange(watch_, nullptr)->Close();
}

void TopologyWatcher::WatchDirectory(const std::string& address, MonoTime now) {
  if (watch_ || directory_unsupported_ || now < next_watch_) return;
  next_watch_ = now + kWatchInterval;
  watch_ =
      connector_->WatchDirectory(address, std::make_shared<WeakDirectoryObserver>(listener_()));
  directory_unsupported_ = watch_ == nullptr;
}

void TopologyWatcher::RequestMembers(const std::string& address, MonoTime now) {
  if (members_requested_ || now < next_members_request_) return;
  members_requested_ = true;
  next_members_request_ = now + kMembersInterval;
  connector_->ListMembers(address, request_timeout_,
                          [weak = listener_()](StatusOr<std::vector<MemberAddress>> members) {
                            if (const auto listener = weak.lock()) listener->OnMembers(members);
                          });
}

}  // namespace flotilla::client
