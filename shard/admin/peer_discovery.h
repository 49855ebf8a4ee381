// PeerDiscovery: keeps the AddressBook up to date, and passes its peers on to the transport.
//
// It follows the node registry. It also greets the other members (Greeter) when the node starts,
// and again while a group finds no leader, because the members may have moved.
//
// The methods and callbacks run on the control strand unless they say otherwise.
#pragma once

#include <spdlog/logger.h>

#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "raft/transport/transport.h"
#include "shard/admin/admin.h"
#include "shard/api/node_lifecycle.h"
#include "shard/bootstrap/greeter.h"
#include "shard/peers/address_book.h"
#include "shard/peers/bootstrapper.h"
#include "shard/replica/hosting/replica_registry.h"
#include "shard/replica/hosting/replica_ticker.h"

namespace flotilla {

// The time that adding a member to the registry, or changing its address, may take.
inline constexpr Duration kAdmissionTimeout = std::chrono::seconds(4);

class PeerDiscovery {
 public:
  // The pointers outlive this object.
  struct World {
    const Clock* clock = nullptr;
    Strand* control = nullptr;
    raft::Transport* transport = nullptr;
    NodeLifecycle* lifecycle = nullptr;
    AddressBook* addresses = nullptr;
    const Bootstrapper* bootstrapper = nullptr;
    const ReplicaRegistry* replicas = nullptr;
    const ReplicaTicker* ticker = nullptr;
    Admin* admin = nullptr;
    std::shared_ptr<spdlog::logger> logger;
    // The transport has been given these peers.
    std::function<void(const std::vector<raft::PeerAddress>&)> on_peers;
    // A peer has listed the members in a greeting.
    std::function<void(const Members&)> on_members_from_peer;
  };
  explicit PeerDiscovery(World world) : world_(std::move(world)) {}

  void StartGreeting(const Greeter::Options& options);
  void Stop();

  // The configuration of the directory's group has changed. Any thread.
  void OnRegistry(const raft::Configuration& configuration, bool committed);
  // See AddressBook::AddContacts() and Move().
  void AddContacts(const std::vector<MemberRecord>& contacts);
  void OnMoved(NodeId node, const std::string& address);

  // Call these two periodically.
  void ExpireDeparted();
  void GreetIfLeaderless();

 private:
  void PublishPeers() const;
  void PublishPeersIfServing() const;
  // Records this node's address in the registry, if it leads the directory.
  void RecordOwnAddress(const Greeter::Options& self) const;

  const World world_;
  std::shared_ptr<Greeter> greeter_;
  int leaderless_polls_ = 0;
};

}  // namespace flotilla
