// IdentityGuard: decides which process is a given node, and ends this node if it is a copy.
//
// Nodes introduce themselves to each other with their lineage (lineage.h). The guard accepts a new
// incarnation of a peer only if
//   - its lineage continues the incarnation that was accepted before, and
//   - it responds at the peer's known address, or at a new address after the earlier incarnation
//     has fallen silent.
// Any other process gets a refusal. A node believes a refusal only from a member whose incarnation
// it has accepted itself, so a copy cannot end the original.
//
// Introductions are address calls, because a copy at another address cannot receive on the streams.
//
// All methods run on the node's control strand, unless they say otherwise.
#pragma once

#include <spdlog/logger.h>

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "shard/peers/incarnation_file.h"
#include "shard/peers/peer_transport.h"

namespace flotilla {

// A process that claimed to be a member and was refused.
struct IdentityConflict {
  NodeId node;
  std::string address;
  std::string reason;
  MonoTime seen_at;
};

class IdentityGuard : public std::enable_shared_from_this<IdentityGuard> {
 public:
  struct Options {
    NodeId node;
    std::string address;
    // Addresses at which members may be found if all of them have moved.
    std::vector<std::string> join;
  };
  // The pointers outlive the guard's last call.
  struct World {
    PeerTransport* transport = nullptr;
    const Clock* clock = nullptr;
    Strand* strand = nullptr;
    std::shared_ptr<spdlog::logger> logger;
    // The address of every member, this node included, as far as this node knows.
    std::function<std::map<NodeId, std::string>()> members;
    // Stores the state durably, in the order of the calls. `done` runs on the strand.
    std::function<void(IncarnationState, UniqueFunction<void(Status)> done)> store;
    // The accepted incarnation of a peer listens at a new address.
    std::function<void(NodeId, const std::string& address)> moved;
    // A member has refused this node, which must end. Called at most once.
    std::function<void(const std::string& refusal)> refused;
  };

  // `state` is what the data directory holds; its lineage ends with this process.
  IdentityGuard(Options options, World world, IncarnationState state);

  void Start();
  // Call it once per LinkTable::kProbePeriod.
  void Tick();
  // Stores what the node has witnessed, then calls `done`.
  void Stop(Closure done);

  // Introduces this node to every peer that it has not called at its present address.
  void MeetPeers();
  // Checks soon which incarnation responds at the peer's address.
  void Verify(NodeId node);
  // Handles PeerMethod::kIntroduce.
  StatusOr<Bytes> OnRequest(const Bytes& body);

  bool HasWitnessed(NodeId node) const { return state_.witnesses.contains(node); }
  // The conflicts of the last minute, one for each node.
  std::vector<IdentityConflict> Conflicts() const;
  // How many processes this one has refused.
  std::uint64_t refusals() const { return refusals_; }

 private:
  struct Introduction;
  // An incarnation whose lineage is sound but that has not been accepted yet.
  struct Claim {
    raft::Incarnation incarnation;
    std::string address;
    // Calls from this number on were sent after the claim was known.
    std::uint64_t first_call = 0;
  };
  struct Contact {
    std::optional<Claim> claim;
    // A successor that is proven to run beside its predecessor.
    raft::Incarnation duplicate;
    // The last incarnation that was refused, so that each is logged and counted once.
    raft::Incarnation refused;
    std::optional<IdentityConflict> conflict;
    // The lineage of the accepted incarnation; empty if it was accepted before this start.
    std::vector<Lineage::Start> ancestors;
    // The address at which MeetPeers() has called the peer.
    std::string met_at;
    // Failed calls are repeated quickly until this time.
    MonoTime hurry_until;
  };

  std::string OwnIntroduction(const std::string& refusal) const;
  void Call(const std::string& address, NodeId expected);
  void OnResponse(const std::string& address, NodeId expected, std::uint64_t call,
                  const StatusOr<Bytes>& body);
  // Returns true if the process that responded at `address` is the peer's accepted incarnation.
  bool Examine(const Introduction& peer, const std::string& address, std::uint64_t call);
  // Returns why the process cannot be the node; empty if it can.
  std::string Judge(const Introduction& peer);
  void NoteClaim(const Introduction& peer);
  void Accept(const Introduction& peer);
  bool Silent(NodeId node) const;
  void Refuse(const std::string& refusal);
  void OpenGate();
  // Stores the state if it has changed.
  void Store();
  void CollectPositions();

  const Options options_;
  const World world_;
  IncarnationState state_;
  IncarnationState stored_;
  std::map<NodeId, Contact> contacts_;
  // The addresses to which a call is in flight.
  std::set<std::string> calling_;
  std::uint64_t next_call_ = 1;
  std::uint64_t refusals_ = 0;
  MonoTime started_at_;
  MonoTime next_store_at_;
  bool storing_ = false;
  bool open_ = false;
  bool stopped_ = false;
};

}  // namespace flotilla
