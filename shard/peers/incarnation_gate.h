// IncarnationGate: lets the messages of a peer through only if they come from the incarnation that
// this node has accepted for it.
//
// Messages of an incarnation that is not verified yet are held for a moment, so that an ordinary
// restart loses none of them. The gate starts closed: a node takes no part in consensus until its
// peers have had the chance to refuse it. At cluster version 1 the gate is not strict, because
// release 0.1.0 has no incarnations; it then drops only what has been rejected.
//
// Pure state without a lock: the owner synchronizes access and passes the time in.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <vector>

#include "base/clock.h"
#include "raft/transport/transport.h"

namespace flotilla {

class IncarnationGate {
 public:
  enum class Verdict : std::uint8_t { kPass, kHold, kDrop };

  void SetStrict(bool strict) { strict_ = strict; }
  bool strict() const { return strict_; }

  // Decides about a message, and notes the log position of an accepted incarnation. A relay has
  // verified the sender of what it relays.
  Verdict Check(NodeId from, const raft::SenderStamp& stamp, bool relayed, MonoTime now);
  // Keeps messages of one sender that got the verdict kHold. What exceeds the bounds is dropped.
  void Hold(std::vector<raft::PeerMessage> messages, MonoTime now);
  void DropExpired(MonoTime now);

  // These two return the held messages that are to be checked again, one batch for each sender.
  using Released = std::vector<std::vector<raft::PeerMessage>>;
  Released Open();
  Released Accept(NodeId node, const raft::SenderStamp& stamp, MonoTime now);
  void Reject(NodeId node, raft::Incarnation incarnation);
  void Forget(NodeId node) { senders_.erase(node); }

  // The accepted incarnation, which is zero if there is none, and its highest log position.
  raft::SenderStamp Accepted(NodeId node) const;
  // True if the last message of the node came from a binary without incarnations.
  bool Unstamped(NodeId node) const;
  // When the accepted incarnation was last heard, or else when it was accepted.
  MonoTime HeardAt(NodeId node) const;

 private:
  struct Sender {
    raft::SenderStamp accepted;
    raft::Incarnation rejected;
    MonoTime heard_at;
    bool unstamped = false;
  };
  struct Held {
    std::vector<raft::PeerMessage> messages;
    std::size_t bytes = 0;
    MonoTime since;
  };

  Released Release();

  bool strict_ = false;
  bool open_ = false;
  std::map<NodeId, Sender> senders_;
  std::vector<Held> held_;
  std::size_t held_bytes_ = 0;
};

}  // namespace flotilla
