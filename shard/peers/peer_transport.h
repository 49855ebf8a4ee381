// PeerTransport: the transport that all parts of a node use. It wraps the injected one.
//
//   sending:    stamps each message with this incarnation and its durable log position, and sends
//               it through a relay if the direct link is broken (link_table.h)
//   receiving:  passes on only the messages of accepted incarnations (incarnation_gate.h), and
//               handles probes and relayed messages itself
//
// Until Enable() it passes all messages through unchanged. Any thread, unless a method says
// otherwise.
#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/mutex.h"
#include "raft/transport/call_translator.h"
#include "raft/transport/transport.h"
#include "shard/api/peer_traffic.h"
#include "shard/peers/incarnation_gate.h"
#include "shard/peers/link_table.h"
#include "shard/peers/round_trip_meter.h"

namespace flotilla {

// For each node, groups in which a replica does not advance.
using StalledReplicas = std::map<NodeId, std::set<GroupId>>;

class PeerTransport final : public raft::Transport, private raft::TransportHandler {
 public:
  struct Hooks {
    std::function<raft::LogPosition()> durable_position;
    // The node may have restarted: it has connected, or sends as an incarnation that is not
    // accepted. Called on any thread, without a lock.
    std::function<void(NodeId)> verify;
  };

  // Both outlive this object.
  PeerTransport(raft::Transport* inner, const Clock* clock) : inner_(inner), clock_(clock) {}

  // Call it before Start().
  void Enable(raft::Incarnation incarnation, Hooks hooks);
  // From cluster version 2 on, the gate is strict and messages are relayed.
  void SetStrict(bool strict);
  // Translates the calls to and from addresses, as PeerCalls does for those between members. Call
  // it before the first call and before SetAddressCallHandler(). `translator` outlives this object.
  void SetTranslator(const raft::CallTranslator* translator) { translator_ = translator; }

  // raft::Transport
  void Start(ClusterId cluster, NodeId self, raft::TransportHandler* handler) override;
  void SetPeers(const std::vector<raft::PeerAddress>& peers) override;
  void Send(std::vector<raft::PeerMessage> messages) override;
  void CallAddress(const std::string& address, std::uint32_t method, Bytes body, Duration timeout,
                   UniqueFunction<void(StatusOr<Bytes>)> done) override;
  void SetAddressCallHandler(AddressCallHandler handler) override;
  void Stop() override;

  // These three may call the handler, and so run on the strand that calls Stop().
  // Chooses routes and sends the probes; once per LinkTable::kProbePeriod. The probes tell each
  // peer which of its replicas are `stalled`.
  void Tick(const StalledReplicas& stalled);
  // See IncarnationGate.
  void Open();
  void Accept(NodeId node, const raft::SenderStamp& stamp);

  void Reject(NodeId node, raft::Incarnation incarnation);
  // Drops all further messages of these nodes, whatever their incarnation and the cluster version.
  void Fence(const std::set<NodeId>& nodes);
  bool IsFenced(NodeId node) const;
  void Forget(NodeId node);
  raft::SenderStamp Accepted(NodeId node) const;
  MonoTime HeardAt(NodeId node) const;

  // The address at which each peer is dialed.
  std::map<NodeId, std::string> Addresses() const;
  std::vector<LinkStatus> Links() const;
  // The round-trip time of the direct link. Zero until it is measured.
  Duration RoundTrip(NodeId node) const;
  // It leaves out the nodes that are no longer peers.
  std::map<NodeId, PeerTraffic> Traffic() const;
  // For each leader that is heard, the replicas of this node that it calls stalled.
  StalledReplicas ReportedStalled() const;
  // What the probes tell the peers about this node's disk.
  void SetSlowDisk(bool slow) { slow_disk_.store(slow); }
  // Whether more than half of the nodes that are heard, this one included, report a slow disk.
  bool MostDisksAreSlow() const;

  // Set it before Start(). It is called when a node is heard again after a broken stream. That node
  // has dropped what it sent in between.
  void SetReconnectListener(std::function<void(NodeId)> listener) {
    on_reconnected_ = std::move(listener);
  }

 private:
  // raft::TransportHandler
  void OnMessages(std::vector<raft::PeerMessage> messages) override;
  void OnUnreachable(NodeId node) override;
  void OnReachable(NodeId node) override;

  // The messages have one sender.
  void Receive(std::vector<raft::PeerMessage> messages, bool relayed);
  void OnProbe(NodeId from, const raft::Call& call);
  void OnRelay(NodeId from, const raft::Call& call);
  raft::PeerMessage Envelope(NodeId to, raft::Call call) const;
  void Announce(const std::vector<LinkTable::RouteChange>& changes);

  raft::Transport* const inner_;
  const Clock* const clock_;
  // These are set before the first message is sent or received.
  raft::Incarnation incarnation_;
  Hooks hooks_;
  std::function<void(NodeId)> on_reconnected_ = [](NodeId) {};
  const raft::CallTranslator* translator_ = nullptr;
  raft::TransportHandler* handler_ = nullptr;
  std::atomic<bool> slow_disk_{false};

  mutable Mutex mutex_;
  NodeId self_ ABSL_GUARDED_BY(mutex_);
  bool stopped_ ABSL_GUARDED_BY(mutex_) = false;
  std::map<NodeId, std::string> addresses_ ABSL_GUARDED_BY(mutex_);
  std::set<NodeId> fenced_ ABSL_GUARDED_BY(mutex_);
  LinkTable links_ ABSL_GUARDED_BY(mutex_);
  std::map<NodeId, RoundTripMeter> round_trips_ ABSL_GUARDED_BY(mutex_);
  std::map<NodeId, PeerTraffic> traffic_ ABSL_GUARDED_BY(mutex_);
  IncarnationGate gate_ ABSL_GUARDED_BY(mutex_);
  StalledReplicas reported_stalled_ ABSL_GUARDED_BY(mutex_);
};

// Returns the messages inside a message that its original sender hands to a relay; nothing for any
// other message. For observers of the network.
std::optional<std::vector<raft::PeerMessage>> RelayedMessagesOf(const raft::PeerMessage& message);

}  // namespace flotilla
