#include "shard/admin/peer_discovery.h"

#include <algorithm>
#include <optional>

namespace flotilla {
namespace {

constexpr int kLeaderlessPollsMax = 4;

}  // namespace

void PeerDiscovery::StartGreeting(const Greeter::Options& options) {
  Greeter::World world;
  world.transport = world_.transport;
  world.strand = world_.control;
  world.logger = world_.logger;
  world.members = [this, self = options.node] {
    std::vector<std::string> others;
    for (const auto& [node, address] : world_.addresses->MemberAddresses()) {
      if (node != self) others.push_back(address);
    }
    return others;
  };
  world.on_record = [this, address = options.address] {
    return world_.addresses->IsRecordedAt(address);
  };
  world.meet = [this](const Members& members) {
    AddContacts(members.records);
    world_.on_members_from_peer(members);
  };
  world.record_here = [this, options] { RecordOwnAddress(options); };
  world.refuse = [this](const Status& status) { world_.lifecycle->Fatal(status); };
  greeter_ = std::make_shared<Greeter>(options, world);
  greeter_->Start();
}

void PeerDiscovery::Stop() {
  if (greeter_) greeter_->End();
  greeter_ = nullptr;
}

void PeerDiscovery::OnRegistry(const raft::Configuration& configuration, bool committed) {
  const StatusOr<Members> members = DecodeMembers(configuration.context);
  if (!members.ok() || members->records.empty()) return;
  world_.addresses->ApplyRegistry(*members, committed);
  // The peers are read on the strand, so that an older address never replaces a newer one.
  world_.control->Post([this] { PublishPeersIfServing(); });
}

void PeerDiscovery::AddContacts(const std::vector<MemberRecord>& contacts) {
  world_.addresses->AddContacts(contacts);
  PublishPeers();
}

void PeerDiscovery::OnMoved(NodeId node, const std::string& address) {
  const std::optional<std::string> before = world_.addresses->Move(node, address);
  if (!before) return;
  world_.logger->info("node {} is reached at {} now, not at {}", node.value(), address, *before);
  PublishPeers();
}

void PeerDiscovery::ExpireDeparted() {
  if (world_.addresses->ExpireDeparted()) PublishPeersIfServing();
}

void PeerDiscovery::GreetIfLeaderless() {
  const bool leaderless = std::ranges::any_of(world_.ticker->active(), [this](const auto& one) {
    const NodeId leader = one.second->leader();
    return !leader || world_.addresses->AddressOf(leader).empty();
  });
  leaderless_polls_ = leaderless ? leaderless_polls_ + 1 : 0;
  if (leaderless_polls_ < kLeaderlessPollsMax) return;
  leaderless_polls_ = 0;
  if (greeter_ && !world_.lifecycle->stopping()) greeter_->Again();
}

void PeerDiscovery::PublishPeers() const {
  const std::vector<raft::PeerAddress> peers = world_.addresses->Peers();
  world_.transport->SetPeers(peers);
  world_.on_peers(peers);
}

void PeerDiscovery::PublishPeersIfServing() const {
  if (!world_.bootstrapper->formation() && !world_.lifecycle->stopping()) PublishPeers();
}

void PeerDiscovery::RecordOwnAddress(const Greeter::Options& self) const {
  if (!world_.replicas->Leads(kDirectoryGroup)) return;
  AdminRequest request = AdminRequestFor(AdminVerb::kAddMember, kDirectoryGroup, self.node);
  request.uuid = self.uuid;
  request.address = self.address;
  world_.admin->Execute(std::move(request), world_.clock->Now() + kAdmissionTimeout,
                        [](const AdminResult&) {});
}

}  // namespace flotilla
