// AddressBook: the members of the cluster and the addresses at which this node reaches them.
//
// The node registry, which is the configuration of the directory's group, is the authority. Three
// other sources fill its gaps: a member's own report that it has moved, contacts that peers have
// named, and members that were removed a moment ago and still need responses.
//
// Any thread may call any method.
#pragma once

#include <atomic>
#include <cstddef>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/mutex.h"
#include "raft/transport/transport.h"
#include "shard/api/members.h"
#include "shard/datadir/local_identity.h"
#include "shard/directory/directory.h"

namespace flotilla {

class AddressBook {
 public:
  // How long a removed member stays a peer, so that it learns of its removal and gets responses.
  static constexpr Duration kDepartedFor = std::chrono::seconds(5);
  static constexpr std::size_t kContactsMax = 256;

  // The pointers outlive the book.
  struct World {
    const Clock* clock = nullptr;
    const LocalIdentity* identity = nullptr;
    const Directory* directory = nullptr;
    // Whether a local group has the node as a member, and so may need its vote to remove it. It is
    // called with the book's mutex held and must not call the book.
    std::function<bool(NodeId)> needed;
  };
  explicit AddressBook(World world) : world_(std::move(world)) {}

  // Applies a version of the registry. New members count immediately. Missing ones are removed only
  // if the version is `committed`.
  void ApplyRegistry(const Members& members, bool committed);
  // Adds addresses that hold until the registry lists those nodes.
  void AddContacts(const std::vector<MemberRecord>& contacts);
  // Overrides the address of another member until the registry changes it. Returns the previous
  // address, or nothing if there was no change.
  std::optional<std::string> Move(NodeId node, const std::string& address);
  // Drops the removed members whose time is up and that are not needed. Returns whether any was.
  bool ExpireDeparted();

  // The address of a member or a contact; empty if it is unknown.
  std::string AddressOf(NodeId node) const;
  std::optional<raft::PeerAddress> FindMember(NodeUuid uuid) const;
  // These three list the members, including this node.
  std::set<NodeId> MemberIds() const;
  std::map<NodeId, std::string> MemberAddresses() const;
  Members MembersForPeers() const;
  // All other nodes that the transport must reach.
  std::vector<raft::PeerAddress> Peers() const;
  // False if this node is on record at another address, or if it knows no node at all.
  bool IsRecordedAt(const std::string& address) const;

  // Whether this node was removed from the cluster, as far as it has heard.
  bool has_left() const { return has_left_.load(); }
  void set_has_left(bool left) { has_left_.store(left); }

 private:
  struct Moved {
    std::string instead_of;  // the address in the registry at the time
    std::string address;
  };
  struct Departed {
    std::string address;
    MonoTime until;
  };

  const World world_;
  std::atomic<bool> has_left_{false};

  mutable Mutex mutex_;
  // The members: where they are reached, and where the registry has them.
  std::map<NodeId, std::string> addresses_ ABSL_GUARDED_BY(mutex_);
  std::map<NodeId, std::string> recorded_ ABSL_GUARDED_BY(mutex_);
  // Every value is a key of addresses_.
  std::map<NodeUuid, NodeId> uuids_ ABSL_GUARDED_BY(mutex_);
  NodeId next_node_ ABSL_GUARDED_BY(mutex_){1};
  std::map<NodeId, Moved> moved_ ABSL_GUARDED_BY(mutex_);
  std::map<NodeId, Departed> departed_ ABSL_GUARDED_BY(mutex_);
  std::map<NodeId, std::string> contacts_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
