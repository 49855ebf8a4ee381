// HeldLog: how much of its log a leader keeps for followers that would need a snapshot without it.
//
// Place in the picture: raft/log_compactor.h releases the log. Decides only; raft strand.
//
//        log's start            a snapshot was asked for          durable         last
//   ---------+---------------------------+---------------------------+--------------+
//            |         may go            | held for who receives it, |
//                                          and then catches up
#pragma once

#include <cstddef>
#include <map>
#include <set>

#include "raft/core/core.h"

namespace flotilla::raft {

class HeldLog {
 public:
  // For whom log is held.
  enum class For {
    kEveryone,   // that is there
    kReceivers,  // of a snapshot, until they have caught up: without the log it was sent for
                 // nothing
    kNobody,
  };

  // `caught_up_bytes`: who lacks no more than that of the log is no receiver any more.
  explicit HeldLog(std::size_t caught_up_bytes) : caught_up_bytes_(caught_up_bytes) {}

  // A follower is to be sent a snapshot of a state that has `applied`, or a later one. What is held
  // for an earlier one stays: the follower may have refused an append only because that one was not
  // yet in place.
  void Sending(NodeId to, Index applied, const CoreStatus& status);
  // It needs its snapshot no more, but the log after `match`.
  void CatchesUp(NodeId who, Index match) { receivers_[who] = {.from = match, .under_way = false}; }
  void Sent(NodeId to, bool delivered);
  void Clear() { receivers_.clear(); }
  // Those that are receivers no more. Now and then, however little log there is to let go.
  void Forget(const CoreStatus& status);
  bool empty() const { return receivers_.empty(); }

  // Whether the group still has its whole log, and a voter that has started late needs it. A node
  // that applies a split late is silent at first; only while `patient` does such a voter count.
  bool VoterStartsLate(const CoreStatus& status, bool patient);

  // Up to where the log may go that is in the state machine, which is durable up to `durable`.
  Index MayGo(Index durable, For whom, const CoreStatus& status);

 private:
  struct Receiver {
    Index from;  // needs what comes after
    bool under_way = true;
  };

  const std::size_t caught_up_bytes_;
  std::map<NodeId, Receiver> receivers_;
  std::set<NodeId> late_;
};

}  // namespace flotilla::raft
