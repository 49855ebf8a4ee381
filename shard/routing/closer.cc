#include "shard/routing/closer.h"

#include <algorithm>

#include "base/planted.h"
#include "base/timestamp.h"
#include "shard/routing/close_codec.h"

namespace flotilla {
namespace {

// Between rounds: about as old may be what replicas show.
constexpr Duration kBetween = std::chrono::milliseconds(250);
// So long after the last read times are closed for it. A replica that is read from less often asks
// about twice for each read: for more, asking costs more than it saves.
constexpr Duration kClosingPatience = 2 * kBetween;
// Answers to rounds before these come too late.
constexpr std::size_t kRoundsMax = 16;

void SendClosed(raft::PeerCalls* calls, NodeId to, const CloseMessage& closed) {
  calls->Notify(to, raft::PeerMethod::kClosed, 0, Bytes(EncodeCloseMessage(closed)));
}

// A follower whose word makes a majority with the leader's, as the asker's does not: each for a
// second in turn, since one may be away. None: it takes more than one.
NodeId BetterWitness(const Replica& leader, NodeId asker, Timestamp turn) {
  raft::Configuration members = leader.configuration();
  if (members.joint() || members.voters.size() > 3 || members.IsVoter(asker)) return {};
  members.voters.erase(leader.leader());
  if (members.voters.empty()) return {};
  const std::uint64_t place = MillisecondsOf(turn) / 1000 % members.voters.size();
  return *std::next(members.voters.begin(), static_cast<std::ptrdiff_t>(place));
}

}  // namespace

Closer::Closer(World world) : world_(std::move(world)) {
  world_.calls->Handle(
      raft::PeerMethod::kClose,
      [this](NodeId from, std::uint64_t on_behalf_of, const Bytes& body,
             const raft::PeerCalls::Reply&) { OnClose(from, NodeId(on_behalf_of), body); });
  world_.calls->Handle(raft::PeerMethod::kClosed,
                       [this](NodeId, std::uint64_t, const Bytes& body,
                              const raft::PeerCalls::Reply&) { OnClosed(body); });
}

void Closer::Stop() {
  std::lock_guard lock(mutex_);
  stopped_ = true;
  read_.clear();
}

void Closer::Add(const std::shared_ptr<Replica>& replica) {
  {
    std::lock_guard lock(mutex_);
    if (stopped_) return;
    read_.push_back(replica);
    if (std::exchange(armed_, true)) return;
  }
  world_.strand->Post([this, alive = std::weak_ptr(alive_)] {
    if (!alive.expired()) Round();
  });
}

void Closer::Round() {
  const MonoTime now = world_.clock->Now();
  std::map<NodeId, Replicas> by_leader;
  {
    std::lock_guard lock(mutex_);
    std::erase_if(read_, [&](const std::weak_ptr<Replica>& weak) {
      std::shared_ptr<Replica> replica = weak.lock();
      if (!replica || !replica->closed().StillWanted(now, kClosingPatience)) return true;
      const NodeId leader = replica->leads() ? NodeId() : replica->leader();
      if (leader) by_leader[leader].push_back(std::move(replica));
      return false;
    });
    armed_ = !read_.empty();
    if (!armed_) return;
  }
  world_.strand->After(kBetween, [this, alive = std::weak_ptr(alive_)] {
    if (!alive.expired()) Round();
  });
  if (by_leader.empty()) return;
  world_.oracle->Take(1, now + kBetween,
                      [this, now, alive = std::weak_ptr(alive_),
                       by_leader = std::move(by_leader)](const StatusOr<Timestamp>& taken) {
                        if (taken.ok() && !alive.expired()) Ask(*taken, now, by_leader);
                      });
}

void Closer::Ask(Timestamp at, MonoTime asked, const std::map<NodeId, Replicas>& by_leader) {
  {
    std::lock_guard lock(mutex_);
    rounds_.emplace_back(at, asked);
    if (rounds_.size() > kRoundsMax) rounds_.pop_front();
  }
  for (const auto& [leader, replicas] : by_leader) {
    CloseMessage question{.timestamp = at, .groups = {}};
    // The terms of now: the timestamp has been given.
    for (const std::shared_ptr<Replica>& replica : replicas) {
      question.groups.emplace_back(replica->id(), replica->group().term().value());
    }
    world_.calls->Notify(leader, raft::PeerMethod::kClose, 0, Bytes(EncodeCloseMessage(question)));
  }
}

void Closer::OnClose(NodeId from, NodeId on_behalf_of, const Bytes& body) {
  const StatusOr<CloseMessage> question = DecodeCloseMessage(body.view());
  if (!question.ok()) return;
  const Timestamp at = question->timestamp;
  const NodeId asker = on_behalf_of ? on_behalf_of : from;
  CloseMessage closed{.timestamp = at, .groups = {}};
  std::map<NodeId, CloseMessage> passed_on;
  for (const auto& [group, term] : question->groups) {
    const std::shared_ptr<Replica> replica = world_.find(group);
    if (!replica) continue;
    const OracleAsker witness{.node = from, .term = raft::Term(term)};
    if (!replica->leads()) {
      const bool agrees = replica->leader() == from && replica->group().term() == witness.term;
      if (on_behalf_of && agrees) passed_on[from].groups.emplace_back(group, term);
    } else if (const std::optional<raft::Index> index = replica->CloseAtOnce(at, witness)) {
      closed.groups.emplace_back(group, index->value());
    } else if (const NodeId better = on_behalf_of ? NodeId() : BetterWitness(*replica, from, at)) {
      passed_on[better].groups.emplace_back(group, replica->group().term().value());
    } else {
      replica->Close(at, witness,
                     [calls = world_.calls, asker, group, at](const StatusOr<raft::Index>& index) {
                       if (!index.ok()) return;
                       SendClosed(calls, asker,
                                  {.timestamp = at, .groups = {{group, index->value()}}});
                     });
    }
  }
  if (!closed.groups.empty()) SendClosed(world_.calls, asker, closed);
  for (auto& [to, message] : passed_on) {
    message.timestamp = at;
    world_.calls->Notify(to, raft::PeerMethod::kClose, asker.value(),
                         Bytes(EncodeCloseMessage(message)));
  }
}

void Closer::OnClosed(const Bytes& body) {
  const StatusOr<CloseMessage> answer = DecodeCloseMessage(body.view());
  if (!answer.ok()) return;
  MonoTime asked;
  {
    std::lock_guard lock(mutex_);
    const auto round = std::find_if(rounds_.begin(), rounds_.end(), [&](const auto& one) {
      return one.first == answer->timestamp;
    });
    if (round == rounds_.end()) return;
    asked = Planted(Plant::kStalenessFromAnswer) ? world_.clock->Now() : round->second;
  }
  for (const auto& [group, index] : answer->groups) {
    const std::shared_ptr<Replica> replica = world_.find(group);
    if (!replica) continue;
    replica->closed().Note(
        {.index = raft::Index(index), .timestamp = answer->timestamp, .asked = asked});
  }
}

}  // namespace flotilla
