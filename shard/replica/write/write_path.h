// WritePath: gets timestamps for a leader's queued writes and ticks, and has them proposed.
//
// It tries the sources that need no round trip first (spare, brought and extrapolated timestamps),
// and then sends one request to the oracle for everything that is queued. TimestampSequencer
// decides whether a timestamp is safe to use; this class decides whether it is worth trying, and
// talks to the oracle. If that is slow to respond, later writes send pipelined requests.
//
// SetSpaceLimit() and allowance() may be called from any thread. FinishRequest() and Propose() are
// steps of TimestampSequencer::Run(), on the raft strand.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "base/clock.h"
#include "raft/group.h"
#include "shard/locking/group_locks.h"
#include "shard/oracle/timestamp_source.h"
#include "shard/replica/state/leadership.h"
#include "shard/replica/state/replica_inbox.h"
#include "shard/replica/time/timestamp_sequencer.h"
#include "shard/replica/time/ttl_ticker.h"
#include "shard/replica/write/byte_allowance.h"
#include "shard/replica/write/proposal_queue.h"

namespace flotilla {

// Says which groups refuse writes that add data while the node's disk is nearly full.
class SpaceLimit {
 public:
  // Any thread.
  virtual bool AppliesTo(GroupId group) const = 0;

 protected:
  ~SpaceLimit() = default;
};

class WritePath {
 public:
  struct Oracle {
    // Null if the sequencer's source is local.
    TimestampSource* source = nullptr;
    // Returns what owns this object and its collaborators. The oracle may respond after it is gone.
    UniqueFunction<std::weak_ptr<void>()> owner;
  };

  WritePath(Oracle oracle, raft::Group& group, const Leadership& leadership, ReplicaInbox& inbox,
            TimestampSequencer& sequencer, ProposalQueue& queue, TtlTicker& ttl,
            const GroupLocks& locks, const Clock& clock);

  // Queues a write, or refuses it for lack of space or of quota.
  void Add(Ticket write);
  // Null while there is enough space. The limit must outlive the last call of Add().
  void SetSpaceLimit(const SpaceLimit* limit) { space_limit_.store(limit); }
  ByteAllowance& allowance() { return allowance_; }

  // Uses the grant, if one has arrived. An asynchronous leader stops waiting for a slow oracle.
  void FinishRequest(const std::optional<TimestampSequencer::Grant>& grant);
  void Propose();

 private:
  struct PipelinedRequest {
    // ProposalQueue::added() when it was sent.
    std::uint64_t added = 0;
    // Its `request` is 0 until it is opened.
    TimestampSequencer::Grant grant;
    bool answered = false;
  };

  Status DiskFullError() const;
  raft::Index log_end() const { return group_.core().last_index(); }

  void ProposeWrites();
  void ProposeWithSpares();
  void ProposeWithBrought();
  // Proposes the plain writes at the front of the first `count`. Returns false if it cannot.
  bool ProposeExtrapolated(std::uint64_t count);
  void ProposeTickIfDue();
  void Tick(Timestamp at);
  // Requests timestamps for the first `count` queued writes, or for a tick if there are none.
  void TakeTimestamps(std::uint64_t count);
  void UseGrant(const TimestampSequencer::Grant& grant);
  void SendPipelined();
  // Opens them in turn, until one is still in flight. Discards them if that is not safe.
  void OpenPipelined();
  // Uses the grant of the first, if that is open and answered.
  void FinishPipelined();
  void ProbeOracle();

  Oracle oracle_;
  raft::Group& group_;
  const Leadership& leadership_;
  ReplicaInbox& inbox_;
  TimestampSequencer& sequencer_;
  ProposalQueue& queue_;
  TtlTicker& ttl_;
  const GroupLocks& locks_;
  const Clock& clock_;
  // When it last took timestamps for queued writes.
  MonoTime last_batch_;
  // ProposalQueue::added() at that time.
  std::uint64_t last_added_ = 0;
  std::vector<std::shared_ptr<PipelinedRequest>> pipelined_;

  std::atomic<const SpaceLimit*> space_limit_{nullptr};
  ByteAllowance allowance_;
};

}  // namespace flotilla
