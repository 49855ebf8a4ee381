// LinkTable: which direct links of this node work, and which peer relays around those that do not.
//
// A link works if this node receives the peer's messages and the peer reports the same in its
// probes. A link that fails in one direction is therefore avoided in both. A relay is a peer with
// working links to both ends; messages never take more than one relay.
//
// Pure state without a lock: the owner synchronizes access and passes the time in.
#pragma once

#include <map>
#include <set>
#include <vector>

#include "base/clock.h"
#include "base/types.h"

namespace flotilla {

struct LinkStatus {
  NodeId node;
  // How long the direct link has not worked; zero if it works.
  Duration broken_for{0};
  // The peer that relays messages to `node`; zero if none does.
  NodeId relay = {};
  // Whether messages of `node` arrive directly.
  bool heard = true;

  bool direct() const { return broken_for == Duration(0); }
  bool reachable() const { return direct() || static_cast<bool>(relay); }
};

class LinkTable {
 public:
  static constexpr Duration kProbePeriod = std::chrono::milliseconds(500);
  // A link is broken once nothing has arrived on it for this long.
  static constexpr Duration kSilenceMax = std::chrono::milliseconds(1500);

  struct RouteChange {
    NodeId node;
    // Zero means the direct link.
    NodeId old_relay;
    NodeId new_relay;
  };

  // A new peer counts as working until it has had the time to prove it.
  void SetPeers(const std::set<NodeId>& peers, MonoTime now);

  // A message of the peer has arrived directly. Returns true if that ends a time in which the peer
  // had no way to send here.
  bool NoteHeard(NodeId node, MonoTime now);
  // A message of the peer has arrived through `relay`. If nothing arrives directly, the responses
  // take the same way at once. Returns the route that this changes, if any.
  std::vector<RouteChange> NoteRelayed(NodeId node, NodeId relay, MonoTime now);
  void NoteProbe(NodeId node, bool hears_us, std::set<NodeId> linked);
  void NoteSlowDisk(NodeId node, bool slow);
  // The transport has lost a stream to or from the peer. Returns the routes that this ends.
  std::vector<RouteChange> NoteLost(NodeId node);

  // Chooses the routes. Call it once per kProbePeriod.
  std::vector<RouteChange> Update(MonoTime now, bool may_relay);

  // Zero if messages to the node go directly.
  NodeId RelayOf(NodeId node) const;
  bool Hears(NodeId node, MonoTime now) const;
  // Among this node and the peers that it hears.
  bool MostDisksAreSlow(bool own_is_slow, MonoTime now) const;
  // The peers that this node offers to relay to.
  std::set<NodeId> Linked(MonoTime now) const;
  std::vector<LinkStatus> Statuses(MonoTime now) const;

 private:
  struct Link {
    MonoTime heard_at;
    // When Update() last found the link working.
    MonoTime worked_at;
    // True from a message of the peer until the transport loses a stream.
    bool connected = false;
    // From the peer's last probe.
    bool hears_us = true;
    bool slow_disk = false;
    std::set<NodeId> linked = {};
    NodeId relay = {};
  };

  static bool Works(const Link& link, MonoTime now);
  NodeId ChooseRelay(NodeId node, NodeId current, MonoTime now) const;

  std::map<NodeId, Link> links_;
  MonoTime updated_at_ = MonoTime::max();
};

}  // namespace flotilla
