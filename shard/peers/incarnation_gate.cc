#include "shard/peers/incarnation_gate.h"

#include <algorithm>
#include <utility>

#include "base/planted.h"
#include "raft/transport/codec.h"

namespace flotilla {
namespace {

constexpr Duration kHeldAgeMax = std::chrono::seconds(1);
constexpr std::size_t kHeldBytesMax = 32 << 20;

}  // namespace

IncarnationGate::Verdict IncarnationGate::Check(NodeId from, const raft::SenderStamp& stamp,
                                                bool relayed, MonoTime now) {
  const auto found = senders_.find(from);
  Sender* const sender = found == senders_.end() ? nullptr : &found->second;
  if (sender != nullptr) sender->unstamped = !stamp.incarnation;
  if (!stamp.incarnation) return strict_ ? Verdict::kDrop : Verdict::kPass;
  if (sender != nullptr && sender->rejected == stamp.incarnation) return Verdict::kDrop;
  const bool accepted = sender != nullptr && sender->accepted.incarnation == stamp.incarnation;
  if (accepted) {
    sender->heard_at = now;
    if (!Planted(Plant::kLogPositionUnwitnessed)) {
      sender->accepted.log_position = std::max(sender->accepted.log_position, stamp.log_position);
    }
  }
  return !strict_ || (open_ && (accepted || relayed)) ? Verdict::kPass : Verdict::kHold;
}

void IncarnationGate::Hold(std::vector<raft::PeerMessage> messages, MonoTime now) {
  std::size_t bytes = 0;
  for (const raft::PeerMessage& message : messages) bytes += raft::WireBytes(message);
  if (held_bytes_ + bytes > kHeldBytesMax) return;
  held_bytes_ += bytes;
  held_.push_back({.messages = std::move(messages), .bytes = bytes, .since = now});
}

void IncarnationGate::DropExpired(MonoTime now) {
  std::erase_if(held_, [&](const Held& held) {
    const bool expired = now - held.since > kHeldAgeMax;
    if (expired) held_bytes_ -= held.bytes;
    return expired;
  });
}

IncarnationGate::Released IncarnationGate::Release() {
  Released released;
  if (!open_) return released;
  for (Held& held : std::exchange(held_, {})) {
    const raft::PeerMessage& first = held.messages.front();
    if (Accepted(first.from).incarnation == first.sender.incarnation) {
      held_bytes_ -= held.bytes;
      released.push_back(std::move(held.messages));
    } else {
      held_.push_back(std::move(held));
    }
  }
  return released;
}

IncarnationGate::Released IncarnationGate::Open() {
  open_ = true;
  return Release();
}

IncarnationGate::Released IncarnationGate::Accept(NodeId node, const raft::SenderStamp& stamp,
                                                  MonoTime now) {
  Sender& sender = senders_[node];
  sender.accepted = stamp;
  sender.heard_at = now;
  sender.unstamped = false;
  return Release();
}

void IncarnationGate::Reject(NodeId node, raft::Incarnation incarnation) {
  senders_[node].rejected = incarnation;
}

raft::SenderStamp IncarnationGate::Accepted(NodeId node) const {
  const auto found = senders_.find(node);
  return found == senders_.end() ? raft::SenderStamp() : found->second.accepted;
}

bool IncarnationGate::Unstamped(NodeId node) const {
  const auto found = senders_.find(node);
  return found != senders_.end() && found->second.unstamped;
}

MonoTime IncarnationGate::HeardAt(NodeId node) const {
  const auto found = senders_.find(node);
  return found == senders_.end() ? MonoTime() : found->second.heard_at;
}

}  // namespace flotilla
