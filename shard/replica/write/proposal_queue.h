// ProposalQueue: the writes that wait for timestamps, and their batching into log entries.
//
// Writes that arrive while earlier entries are in flight form the next entry; a lone write waits
// for nothing. An open request to the oracle is for the writes that were at the front of the queue
// when it was sent. A later write must not move up into their places, because its timestamp has to
// be issued after it arrived; see MoveUpCommits() for the exception.
//
// Raft strand.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <vector>

#include "raft/group.h"
#include "shard/replica/async/async_replication.h"
#include "shard/replica/state/concurrency_manager.h"
#include "shard/replica/state/early_read_tracker.h"
#include "shard/replica/time/timestamp_sequencer.h"
#include "shard/replica/write/write_responder.h"

namespace flotilla {

class ProposalQueue {
 public:
  ProposalQueue(GroupId id, raft::Group& group, TimestampSequencer& sequencer,
                ConcurrencyManager& concurrency, EarlyReadTracker& early_reads,
                AsyncReplication& async, WriteResponder& responder);

  void Add(Ticket write) {
    writes_.push_back(std::move(write));
    ++added_;
  }
  // For a step that needs no timestamp. The accessors below do not count these.
  void AddUntimed(Ticket step) { untimed_.push_back(std::move(step)); }
  std::uint64_t added() const { return added_; }
  bool empty() const { return writes_.empty(); }
  std::size_t size() const { return writes_.size(); }
  const Ticket& front() const { return writes_.front(); }
  // The longest run of writes at the front that takes at most `timestamps_max` timestamps.
  struct Prefix {
    std::size_t writes = 0;
    std::uint64_t timestamps = 0;
  };
  // It leaves out the writes that came after added() was `added_by`.
  Prefix PrefixWithin(std::uint64_t timestamps_max, std::uint64_t added_by = UINT64_MAX) const;
  // How many of the first `count` writes come before the first step of a transaction.
  std::uint64_t CountLeadingPlain(std::uint64_t count) const;

  // This leader's entries that are neither committed nor applied.
  std::uint64_t EntriesInFlight() const;
  // Whether another entry may be proposed now. At a lag bound that refuses writes, fails them all.
  // More entries may be in flight if the last one was proposed `long_ago`.
  bool AdmitEntry(bool long_ago = false);

  // Among the writes from position `begin` on, moves to the front the commits that may use the
  // timestamp `at` although they arrived after it was issued (spare_timestamps.h). Returns their
  // number, but at most `limit`.
  std::uint64_t MoveUpCommits(std::size_t begin, Timestamp at, std::uint64_t limit);
  // Proposes up to `count` writes from the front, at timestamps from `first` on. All of them, or
  // their transactions, must have begun before the timestamps were requested. TTLs are extended by
  // `behind`, which is how far `first` may be behind the current time.
  void Propose(Timestamp first, std::uint64_t count, Duration behind = {});
  // Proposes such steps ahead of the writes. If that is no longer allowed, they join the writes.
  void ProposeUntimed();
  // Proposes an empty entry.
  void ProposeTick(Timestamp at) { ProposeEntry(at, {}, {}); }

  // Fails a write that is not in the queue, and releases its locks.
  void Fail(const Ticket& write, const Status& status, AnswerCollector& answers);
  void FailAll(const Status& status);
  // Fails the steps of transactions. No request to the oracle may be open.
  void FailTxns(const Status& status);
  void DropAnswered();
  // For a replica that no longer leads, and whose locks are therefore void.
  void MoveAllTo(std::vector<Ticket>& tickets);

 private:
  // Takes the commands of one entry from the first `count`, and lowers that number.
  std::vector<Ticket> TakeBatch(std::deque<Ticket>& queue, std::uint64_t& count);
  // Returns false if no further entry should be tried in this run. `first` is zero for an untimed
  // entry.
  bool ProposeEntry(Timestamp first, std::vector<Ticket> writes, Duration behind);

  const GroupId id_;
  raft::Group& group_;
  TimestampSequencer& sequencer_;
  ConcurrencyManager& concurrency_;
  EarlyReadTracker& early_reads_;
  AsyncReplication& async_;
  WriteResponder& responder_;

  std::deque<Ticket> writes_;
  std::deque<Ticket> untimed_;
  std::uint64_t added_ = 0;
};

}  // namespace flotilla
