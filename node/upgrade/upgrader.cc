#include "node/upgrade/upgrader.h"

#include <fmt/ranges.h>
#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <memory>
#include <utility>

#include "base/planted.h"
#include "flotilla/internal/node.pb.h"
#include "shard/bootstrap/address_call.h"

namespace flotilla {
namespace {

// A node that does not respond within this time is reported as unreachable.
constexpr Duration kVersionsTimeout = std::chrono::seconds(2);
// After finalizing, the nodes are polled until all of them know the new version.
constexpr int kActivationPolls = 20;
constexpr Duration kActivationPollPause = std::chrono::milliseconds(50);

void ReadVersions(const StatusOr<Bytes>& body, NodeVersions& node) {
  if (ReasonOf(body.status()) == Reason::kUnimplemented) {
    node.binary = FirstReleaseWith(kFirstClusterVersion);
    node.oldest = node.newest = node.active = node.data = kFirstClusterVersion;
    return;
  }
  if (!body.ok()) {
    node.error = MessageOf(body.status());
    return;
  }
  internal::NodeVersionsResponse response;
  if (!response.ParseFromString(std::string(body->view()))) {
    node.error = "its response is malformed";
    return;
  }
  node.binary = response.binary_version();
  node.oldest = ClusterVersion(response.min_cluster_version());
  node.newest = ClusterVersion(response.max_cluster_version());
  node.active = ClusterVersion(response.cluster_version());
  node.data = ClusterVersion(response.data_version());
}

Status UpgradeBlocked(const UpgradeStatus& status) {
  return Error(Reason::kVersionMismatch,
               fmt::format("the cluster stays at version {}: {}", status.active.value(),
                           fmt::join(status.blockers, "; ")));
}

}  // namespace

UpgradeStatus PlanUpgrade(ClusterVersion active, std::vector<NodeVersions> nodes) {
  UpgradeStatus status{.active = active, .target = {}, .nodes = std::move(nodes), .blockers = {}};
  for (const NodeVersions& node : status.nodes) {
    status.active = std::max(status.active, node.active);
    status.target = std::max({status.target, status.active, node.newest});
  }
  status.target = std::max(status.target, status.active);
  if (status.target == status.active) return status;
  for (const NodeVersions& node : status.nodes) {
    if (!node.error.empty()) {
      status.blockers.push_back(
          fmt::format("node {} at {} did not respond ({}): start it, or remove it from the cluster",
                      node.node.value(), node.address, node.error));
    } else if (node.newest < status.target) {
      status.blockers.push_back(fmt::format(
          "node {} at {} runs release {}, which does not support cluster version {}: upgrade it",
          node.node.value(), node.address, node.binary, status.target.value()));
    }
  }
  return status;
}

Upgrader::Upgrader(Options options, World world)
    : options_(std::move(options)), world_(std::move(world)) {}

ClusterVersion Upgrader::Active() const {
  return std::max(world_.directory->image()->cluster_version(), world_.identity().cluster_version);
}

void Upgrader::OnRequest(const Bytes& body, UniqueFunction<void(StatusOr<Bytes>)> reply) {
  internal::NodeVersionsRequest request;
  const Identity self = world_.identity();
  if (!request.ParseFromString(std::string(body.view())) || !self.member() ||
      ClusterId(request.cluster_id()) != self.cluster || NodeId(request.node_id()) != self.node) {
    reply(Error(Reason::kWrongCluster, "another node listens at this address"));
    return;
  }
  // A binary that cannot satisfy the request only reports its versions; the caller then stops.
  ClusterVersion required(request.require_version());
  if (required > options_.newest) required = ClusterVersion();
  world_.require(required, [this, reply = std::move(reply)](const Status& marked) mutable {
    if (!marked.ok()) {
      reply(marked);
      return;
    }
    internal::NodeVersionsResponse response;
    response.set_binary_version(options_.binary_version);
    response.set_min_cluster_version(kFirstClusterVersion.value());
    response.set_max_cluster_version(options_.newest.value());
    response.set_cluster_version(Active().value());
    response.set_data_version(world_.identity().data_version.value());
    reply(Bytes(response.SerializeAsString()));
  });
}

Task<UpgradeStatus> Upgrader::Survey(ClusterVersion require, MonoTime deadline) {
  using Nodes = std::vector<NodeVersions>;
  struct Gathering {
    Nodes nodes;
    std::size_t missing = 0;
    Completion<Nodes> done;

    void Finish() {
      if (--missing == 0) done(std::move(nodes));
    }
  };
  const Identity self = world_.identity();
  const Duration timeout = std::min(kVersionsTimeout, (deadline - world_.clock->Now()) / 2);
  Nodes nodes = co_await AwaitCallback<Nodes>([&](Completion<Nodes> done) {
    auto gathering = std::make_shared<Gathering>(Gathering{{}, 1, std::move(done)});
    for (const auto& [node, address] : world_.members()) {
      internal::NodeVersionsRequest request;
      request.set_cluster_id(self.cluster.value());
      request.set_node_id(node.value());
      request.set_require_version(require.value());
      auto take = [gathering, slot = gathering->nodes.size()](const StatusOr<Bytes>& body) {
        ReadVersions(body, gathering->nodes[slot]);
        gathering->Finish();
      };
      gathering->nodes.push_back({.node = node, .address = address});
      ++gathering->missing;
      if (node == self.node) {
        OnRequest(Bytes(request.SerializeAsString()), std::move(take));
      } else {
        CallOnStrand(world_.transport, &world_.scope->strand(), address,
                     raft::PeerMethod::kVersions, request.SerializeAsString(), timeout,
                     std::move(take));
      }
    }
    gathering->Finish();
  });
  co_return PlanUpgrade(Active(), std::move(nodes));
}

Task<> Upgrader::Report(MonoTime deadline, Done done) {
  UpgradeStatus status = co_await Survey(ClusterVersion(), deadline);
  done(std::move(status));
}

Task<> Upgrader::Finalize(MonoTime deadline, Done done) {
  StatusOr<UpgradeStatus> status = co_await Raise(deadline);
  done(std::move(status));
}

Task<StatusOr<UpgradeStatus>> Upgrader::Raise(MonoTime deadline) {
  UpgradeStatus status = co_await Survey(ClusterVersion(), deadline);
  if (!status.blockers.empty()) co_return UpgradeBlocked(status);
  if (status.target == status.active) co_return status;
  const ClusterVersion target = status.target;
  // Without a quorum the last step would fail, after the way back has been closed.
  const Status fresh = co_await world_.editor->Refresh(deadline);
  if (!fresh.ok()) co_return fresh;

  if (!Planted(Plant::kDataUnmarked)) status = co_await Survey(target, deadline);
  if (!status.blockers.empty()) co_return UpgradeBlocked(status);
  std::set<NodeId> marked;
  for (const NodeVersions& node : status.nodes) {
    if (node.data >= target || Planted(Plant::kDataUnmarked)) marked.insert(node.node);
  }
  DirectoryEditor::Change change = [&](const DirectoryImage& image) -> StatusOr<DirectoryEdit> {
    DirectoryEdit edit;
    if (image.cluster_version() >= target) return edit;
    for (const auto& [node, address] : world_.members()) {
      if (marked.contains(node)) continue;
      return Error(
          Reason::kVersionMismatch,
          fmt::format("node {} at {} joined or restarted during finalization: finalize again",
                      node.value(), address));
    }
    edit.put.emplace_back(ActiveVersion{.version = target});
    return edit;
  };
  const StatusOr<Timestamp> edited = co_await world_.editor->Edit(std::move(change), deadline);
  if (!edited.ok()) co_return edited.status();

  const auto lags = [&](const NodeVersions& node) {
    return node.error.empty() && node.active < target;
  };
  for (int poll = 0; poll < kActivationPolls && std::ranges::any_of(status.nodes, lags); ++poll) {
    const bool go_on = co_await SleepFor(kActivationPollPause);
    if (!go_on || world_.clock->Now() + kActivationPollPause >= deadline) break;
    status = co_await Survey(ClusterVersion(), deadline);
  }
  co_return PlanUpgrade(target, std::move(status.nodes));
}

}  // namespace flotilla
