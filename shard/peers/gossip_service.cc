#include "shard/peers/gossip_service.h"

#include <algorithm>
#include <utility>

#include "base/timestamp.h"

namespace flotilla {

GossipService::GossipService(World world) : world_(std::move(world)) {
  world_.calls->Handle(raft::PeerMethod::kGossip, [this](NodeId from, std::uint64_t, Bytes body,
                                                         const raft::PeerCalls::Reply&) {
    if (const auto gossip = Running()) gossip->OnMessage(from, std::move(body));
  });
}

void GossipService::Start(NodeId self, gossip::Profile profile, std::uint64_t seed) {
  gossip::GossipOptions options;
  options.core.self = self;
  // A later start has a greater incarnation. If the clock was set back, the peers correct it.
  options.core.incarnation =
      gossip::Incarnation(std::max<std::uint64_t>(MillisecondsOf(world_.clock->WallNow()), 1));
  options.core.seed = seed;
  auto gossip = gossip::Gossip::Make(
      options, world_.executor,
      [this](NodeId to, Bytes message) {
        world_.calls->Notify(to, raft::PeerMethod::kGossip, 0, std::move(message));
      },
      [this](const std::vector<gossip::Change>& changes, const gossip::GossipView&) {
        OnChanges(changes);
      });
  const Status set = gossip->SetProfile(std::move(profile));
  if (!set.ok()) world_.logger->warn("{}", MessageOf(set));
  gossip->Start();
  const MutexLock lock(mutex_);
  gossip_ = std::move(gossip);
}

void GossipService::Stop(Closure done) {
  const std::shared_ptr<gossip::Gossip> gossip = Running();
  if (!gossip) {
    done();
    return;
  }
  gossip->Leave([gossip, done = std::move(done)]() mutable { gossip->Stop(std::move(done)); });
}

void GossipService::SetContacts(std::vector<NodeId> contacts) {
  if (const auto gossip = Running()) gossip->SetContacts(std::move(contacts));
}

void GossipService::SetLoad(const gossip::LoadReport& load) {
  if (const auto gossip = Running()) gossip->SetLoad(load);
}

std::shared_ptr<const gossip::GossipView> GossipService::View() const {
  const std::shared_ptr<gossip::Gossip> gossip = Running();
  return gossip ? gossip->View() : std::make_shared<gossip::GossipView>();
}

std::shared_ptr<gossip::Gossip> GossipService::Running() const {
  const MutexLock lock(mutex_);
  return gossip_;
}

void GossipService::OnChanges(const std::vector<gossip::Change>& changes) const {
  bool liveness_changed = false;
  // The members stop responding to a node that has been removed, so their silence means nothing.
  const bool member = !world_.has_left();
  for (const gossip::Change& change : changes) {
    const std::uint64_t node = change.node.value();
    switch (change.kind) {
      case gossip::ChangeKind::kAlive:
        world_.logger->info("node {} is alive", node);
        break;
      case gossip::ChangeKind::kSuspect:
        if (member) {
          world_.logger->info("node {} is not responding and is suspected to be down", node);
        }
        break;
      case gossip::ChangeKind::kDead:
        if (member) world_.logger->warn("node {} is down or unreachable from all nodes", node);
        break;
      case gossip::ChangeKind::kLeft:
        world_.logger->info("node {} announced that it is shutting down", node);
        break;
      case gossip::ChangeKind::kForgotten:
      case gossip::ChangeKind::kProfile:
      case gossip::ChangeKind::kLoad:
        continue;
    }
    liveness_changed = true;
  }
  if (liveness_changed) world_.on_liveness_change();
}

}  // namespace flotilla
