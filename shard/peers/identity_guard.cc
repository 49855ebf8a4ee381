#include "shard/peers/identity_guard.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <utility>

#include "base/planted.h"
#include "flotilla/internal/node.pb.h"
#include "shard/bootstrap/address_call.h"

namespace flotilla {
namespace {

constexpr Duration kIntroductionTimeout = std::chrono::milliseconds(800);
// A node that starts waits this long at most for its peers to refuse it.
constexpr Duration kFirstRoundMax = std::chrono::milliseconds(300);
// A channel to a peer that has just restarted needs a moment to reconnect.
constexpr Duration kHurryFor = std::chrono::seconds(1);
constexpr Duration kHurriedRetryPause = std::chrono::milliseconds(25);
// New incarnations are stored at once, log positions only this often.
constexpr Duration kPositionsStorePeriod = std::chrono::seconds(30);
constexpr Duration kConflictShownFor = std::chrono::minutes(1);
// Beyond this many, nodes that are no members are forgotten.
constexpr std::size_t kContactsMax = 1024;

}  // namespace

struct IdentityGuard::Introduction {
  ClusterId cluster;
  NodeId node;
  std::string address;
  Lineage lineage;
  std::string refusal;

  static std::optional<Introduction> Decode(const Bytes& body) {
    internal::NodeIntroduction in;
    Lineage decoded;
    if (!in.ParseFromString(std::string(body.view())) || in.node_id() == 0 ||
        in.address().empty() || !DecodeLineage(in.lineage(), decoded)) {
      return std::nullopt;
    }
    return Introduction{.cluster = ClusterId(in.cluster_id()),
                        .node = NodeId(in.node_id()),
                        .address = in.address(),
                        .lineage = std::move(decoded),
                        .refusal = in.refusal()};
  }
};

IdentityGuard::IdentityGuard(Options options, World world, IncarnationState state)
    : options_(std::move(options)),
      world_(std::move(world)),
      state_(std::move(state)),
      stored_(state_) {}

void IdentityGuard::Start() {
  started_at_ = world_.clock->Now();
  next_store_at_ = started_at_ + kPositionsStorePeriod;
  for (const auto& [node, witness] : state_.witnesses) {
    world_.transport->Accept(node, {witness.incarnation, witness.log_position});
  }
  MeetPeers();
  for (const std::string& address : options_.join) Call(address, NodeId());
  world_.strand->After(kFirstRoundMax, [self = shared_from_this()] { self->OpenGate(); });
}

void IdentityGuard::MeetPeers() {
  for (const auto& [node, address] : world_.transport->Addresses()) {
    if (std::exchange(contacts_[node].met_at, address) != address) Verify(node);
  }
}

void IdentityGuard::OpenGate() {
  if (!stopped_ && !std::exchange(open_, true)) world_.transport->Open();
}

void IdentityGuard::Tick() {
  if (stopped_) return;
  const std::map<NodeId, std::string> addresses = world_.transport->Addresses();
  const std::map<NodeId, std::string> members = world_.members();
  bool any_link = false;
  for (const LinkStatus& link : world_.transport->Links()) {
    any_link |= link.direct();
    const auto address = addresses.find(link.node);
    if (address == addresses.end()) continue;
    if (!link.direct() || !HasWitnessed(link.node)) Call(address->second, link.node);
  }
  if (!any_link && !addresses.empty()) {
    for (const std::string& address : options_.join) Call(address, NodeId());
  }
  // If this is a copy, the original may still run where the cluster expects this node.
  if (const auto own = members.find(options_.node); own != members.end()) {
    Call(own->second, options_.node);
  }
  if (std::max(contacts_.size(), state_.witnesses.size()) >= kContactsMax) {
    const auto gone = [&](const auto& one) {
      if (members.contains(one.first)) return false;
      world_.transport->Forget(one.first);
      return true;
    };
    std::erase_if(contacts_, gone);
    std::erase_if(state_.witnesses, gone);
  }
  if (world_.clock->Now() >= next_store_at_) {
    next_store_at_ = world_.clock->Now() + kPositionsStorePeriod;
    CollectPositions();
  }
  Store();
}

void IdentityGuard::Stop(Closure done) {
  if (std::exchange(stopped_, true)) {
    done();
    return;
  }
  CollectPositions();
  world_.store(state_, [done = std::move(done)](const Status&) mutable { done(); });
}

void IdentityGuard::CollectPositions() {
  for (auto& [node, witness] : state_.witnesses) {
    witness.log_position = world_.transport->Accepted(node).log_position;
  }
}

// A failure is retried by the next Tick().
void IdentityGuard::Store() {
  if (stopped_ || state_ == stored_ || std::exchange(storing_, true)) return;
  world_.store(state_, [self = shared_from_this(), state = state_](const Status& status) {
    self->storing_ = false;
    if (!status.ok()) return;
    self->stored_ = state;
    self->Store();
  });
}

std::string IdentityGuard::OwnIntroduction(const std::string& refusal) const {
  internal::NodeIntroduction out;
  out.set_cluster_id(state_.cluster.value());
  out.set_node_id(options_.node.value());
  out.set_address(options_.address);
  EncodeLineage(state_.lineage, *out.mutable_lineage());
  out.set_refusal(refusal);
  return out.SerializeAsString();
}

void IdentityGuard::Verify(NodeId node) {
  if (stopped_) return;
  const std::map<NodeId, std::string> addresses = world_.transport->Addresses();
  if (const auto known = addresses.find(node); known != addresses.end()) {
    contacts_[node].hurry_until = world_.clock->Now() + kHurryFor;
    Call(known->second, node);
  } else if (const auto contact = contacts_.find(node);
             contact != contacts_.end() && contact->second.claim) {
    Call(contact->second.claim->address, node);
  }
}

void IdentityGuard::Call(const std::string& address, NodeId expected) {
  if (stopped_ || address == options_.address || !calling_.insert(address).second) return;
  CallOnStrand(world_.transport, world_.strand, address, raft::PeerMethod::kIntroduce,
               OwnIntroduction(""), kIntroductionTimeout,
               [self = shared_from_this(), address, expected,
                call = next_call_++](const StatusOr<Bytes>& body) {
                 if (!self->stopped_) self->OnResponse(address, expected, call, body);
               });
}

StatusOr<Bytes> IdentityGuard::OnRequest(const Bytes& body) {
  const std::optional<Introduction> peer = Introduction::Decode(body);
  if (!peer) return Error(Reason::kBadRequest, "a peer sent a malformed identity handshake");
  std::string refusal;
  if (!stopped_ && peer->cluster == state_.cluster && peer->node != options_.node &&
      (contacts_.size() < kContactsMax || contacts_.contains(peer->node))) {
    refusal = Judge(*peer);
    if (refusal.empty()) NoteClaim(*peer);
  }
  return Bytes(OwnIntroduction(refusal));
}

void IdentityGuard::NoteClaim(const Introduction& peer) {
  const raft::Incarnation incarnation = peer.lineage.current();
  if (world_.transport->Accepted(peer.node).incarnation == incarnation) {
    world_.moved(peer.node, peer.address);
    return;
  }
  std::optional<Claim>& claim = contacts_[peer.node].claim;
  if (!claim || claim->incarnation != incarnation) {
    claim = Claim{.incarnation = incarnation, .address = peer.address, .first_call = next_call_};
  }
  Verify(peer.node);
}

void IdentityGuard::OnResponse(const std::string& address, NodeId expected, std::uint64_t call,
                               const StatusOr<Bytes>& body) {
  calling_.erase(address);
  std::optional<Introduction> peer = body.ok() ? Introduction::Decode(*body) : std::nullopt;
  if (peer && peer->cluster != state_.cluster) peer.reset();
  if (peer && peer->node == options_.node) {
    // The recorded address of a node may be an alias of its new one.
    if (expected == options_.node && peer->lineage.current() != state_.lineage.current()) {
      Refuse(fmt::format("another process runs as that node at {}", address));
    }
  } else if (peer && Examine(*peer, address, call) && !peer->refusal.empty() &&
             world_.members().contains(peer->node)) {
    Refuse(fmt::format("node {} at {} found that {}", peer->node.value(), address, peer->refusal));
  }
  if (stopped_) return;
  if (!open_ && calling_.empty()) {
    // A node that has just started may not know all of its peers yet.
    const auto met = [this](const auto& member) {
      return member.first == options_.node || !contacts_[member.first].met_at.empty();
    };
    const std::map<NodeId, std::string> members = world_.members();
    if (!members.empty() && std::ranges::all_of(members, met)) OpenGate();
  }

  const auto contact = contacts_.find(expected);
  if (contact == contacts_.end()) return;
  const std::optional<Claim>& claim = contact->second.claim;
  const bool found = peer && peer->node == expected;
  if (!found && claim && claim->address != address && Silent(expected)) {
    Call(claim->address, expected);
  } else if ((found ? claim && claim->first_call > call
                    : ReasonOf(body.status()) != Reason::kUnimplemented) &&
             world_.clock->Now() < contact->second.hurry_until) {
    world_.strand->After(kHurriedRetryPause, [self = shared_from_this(), address, expected] {
      self->Call(address, expected);
    });
  }
}

bool IdentityGuard::Silent(NodeId node) const {
  const MonoTime heard_at = std::max(started_at_, world_.transport->HeardAt(node));
  return world_.clock->Now() - heard_at >= LinkTable::kSilenceMax;
}

bool IdentityGuard::Examine(const Introduction& peer, const std::string& address,
                            std::uint64_t call) {
  if (!Judge(peer).empty()) return false;
  Contact& contact = contacts_[peer.node];
  const raft::Incarnation incarnation = peer.lineage.current();
  if (world_.transport->Accepted(peer.node).incarnation == incarnation) {
    // A successor cannot start before its predecessor has released the data directory.
    if (contact.claim && contact.claim->first_call <= call) {
      contact.duplicate = contact.claim->incarnation;
      contact.claim.reset();
    }
  } else {
    const std::map<NodeId, std::string> addresses = world_.transport->Addresses();
    const auto known = addresses.find(peer.node);
    const bool elsewhere = known != addresses.end() && known->second != address;
    if (elsewhere && !Silent(peer.node) && !Planted(Plant::kMoveUnawaited)) {
      NoteClaim(peer);
      return false;
    }
    Accept(peer);
  }
  world_.moved(peer.node, peer.address);
  return true;
}

void IdentityGuard::Accept(const Introduction& peer) {
  const Lineage::Start& start = peer.lineage.starts.back();
  state_.witnesses[peer.node] = {.generation = peer.lineage.generation,
                                 .incarnation = start.incarnation,
                                 .log_position = start.log_position};
  // Another claim is judged again, against this incarnation, when it is repeated.
  contacts_[peer.node].claim.reset();
  contacts_[peer.node].ancestors = peer.lineage.starts;
  Store();
  world_.moved(peer.node, peer.address);
  world_.transport->Accept(peer.node, {start.incarnation, start.log_position});
}

std::string IdentityGuard::Judge(const Introduction& peer) {
  if (world_.transport->IsFenced(peer.node)) return std::string(kFencedRefusal);
  const auto known = state_.witnesses.find(peer.node);
  if (known == state_.witnesses.end() || Planted(Plant::kLineageIgnored)) return "";
  Witness witness = known->second;
  witness.log_position = world_.transport->Accepted(peer.node).log_position;
  Contact& contact = contacts_[peer.node];
  const raft::Incarnation incarnation = peer.lineage.current();
  std::string reason;
  switch (DescentOf(peer.lineage, witness)) {
    case Descent::kSame:
      return "";
    case Descent::kSuccessor:
      if (contact.duplicate != incarnation) return "";
      reason = "it is a copy, and the original is still running";
      break;
    case Descent::kOlder:
      reason = "it is an older copy: the node has been started since the copy was made";
      // The network may deliver an introduction of a process that has long ended.
      if (std::ranges::contains(contact.ancestors, incarnation, &Lineage::Start::incarnation)) {
        return reason;
      }
      break;
    case Descent::kDiverged:
      reason = "it is an older copy: the node has been started since the copy was made";
      break;
    case Descent::kRolledBack:
      reason = "its log lacks writes that the node has made durable";
      break;
  }
  world_.transport->Reject(peer.node, incarnation);
  contact.conflict = IdentityConflict{
      .node = peer.node, .address = peer.address, .reason = reason, .seen_at = world_.clock->Now()};
  if (std::exchange(contact.refused, incarnation) != incarnation) ++refusals_;
  return reason;
}

void IdentityGuard::Refuse(const std::string& refusal) {
  stopped_ = true;
  world_.transport->Stop();
  state_.refusal = refusal;
  world_.store(state_, [self = shared_from_this(), refusal](const Status&) {
    self->world_.refused(refusal);
  });
}

std::vector<IdentityConflict> IdentityGuard::Conflicts() const {
  std::vector<IdentityConflict> conflicts;
  const std::map<NodeId, std::string> members = world_.members();
  for (const auto& [node, contact] : contacts_) {
    if (contact.conflict && members.contains(node) &&
        world_.clock->Now() - contact.conflict->seen_at < kConflictShownFor) {
      conflicts.push_back(*contact.conflict);
    }
  }
  return conflicts;
}

}  // namespace flotilla
