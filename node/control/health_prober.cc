#include "node/control/health_prober.h"

#include <algorithm>
#include <memory>

#include "shard/replica/replica.h"

namespace flotilla {

std::vector<LinkStatus> MemberLinks(std::vector<LinkStatus> links,
                                    const std::map<NodeId, std::string>& members,
                                    ClusterVersion version, const gossip::GossipView& gossip) {
  std::erase_if(links, [&](const LinkStatus& link) { return !members.contains(link.node); });
  if (version >= kVerifiedPeersVersion) return links;
  for (LinkStatus& link : links) {
    const gossip::Member* member = gossip.Find(link.node);
    if (member != nullptr && member->standing.state == gossip::MemberState::kAlive) {
      link = {.node = link.node};
    }
  }
  return links;
}

// An idle node ticks once in two election timeouts.
HealthProber::HealthProber(Duration election_timeout, const World& world)
    : driven_by_ticks_(2 * election_timeout <= LinkTable::kProbePeriod * 3 / 5), world_(world) {}

void HealthProber::OnTick() {
  if (world_.clock->Now() >= next_probe_) Probe();
}

void HealthProber::Probe() {
  if (world_.lifecycle->stopping()) return;
  world_.versions->Follow();
  for (const auto& [group, replica] : world_.ticker->active()) {
    replica->group().Post([this, replica] {
      Duration farthest{0};
      for (const NodeId voter : replica->group().core().configuration().voters) {
        farthest = std::max(farthest, world_.transport->RoundTrip(voter));
      }
      replica->group().SetRoundTrip(farthest);
      world_.health->Sample(replica->id(), replica->group().core().Status(),
                            replica->group().applied(), world_.clock->Now());
    });
  }
  const StalledReplicas stalled = world_.health->Evaluate(CurrentView());
  if (IdentityGuard* const guard = world_.verifier->guard()) {
    world_.transport->Tick(stalled);
    guard->Tick();
  }
  if (driven_by_ticks_) {
    next_probe_ = world_.clock->Now() + LinkTable::kProbePeriod;
  } else {
    world_.control->After(LinkTable::kProbePeriod, [this] { Probe(); });
  }
}

HealthMonitor::View HealthProber::CurrentView() const {
  HealthMonitor::View view{.self = world_.identity->node(), .directory = world_.directory->image()};
  if (!world_.addresses->has_left()) view.members = world_.addresses->MemberAddresses();
  view.closed_replicas = world_.deferred->size();
  view.recovering = world_.recovery->run() != 0;
  view.links = MemberLinks(world_.transport->Links(), view.members, world_.versions->active(),
                           *world_.gossip->View());
  view.reported_stalled = world_.transport->ReportedStalled();
  if (const std::shared_ptr<Replica> directory = world_.replicas->Find(kDirectoryGroup)) {
    view.directory_voters = directory->configuration().voters;
  }
  if (const IdentityGuard* const guard = world_.verifier->guard()) {
    view.conflicts = guard->Conflicts();
    view.identity_refusals = guard->refusals();
  }
  for (const auto& [group, replica] : world_.ticker->active()) view.active_groups.insert(group);
  return view;
}

}  // namespace flotilla
