// HeldAnswers: answers that are known before they may be given.
//
// A group that replicates asynchronously answers plain writes before they are committed. What
// transactions are told must hold, whoever leads next: that waits here for its entry's commitment.
//
// Place in the picture: part of a replica. Any thread.
#pragma once

#include <atomic>
#include <cstddef>
#include <deque>
#include <mutex>
#include <vector>

#include "raft/core/types.h"
#include "shard/request/pending_batch.h"

namespace flotilla {

class HeldAnswers {
 public:
  // Until this entry is committed.
  void Hold(raft::Index index, Ticket ticket, GatewayAnswer answer);
  void Release(raft::Index commit, AnswerCollector& answers);
  // Those whose requests have got another answer, as at their deadline.
  void DropAnswered();
  // Of all that are left: they may be lost.
  std::vector<Ticket> TakeAll();
  bool empty() const { return count_.load() == 0; }

 private:
  struct Held {
    raft::Index index;
    Ticket ticket;
    GatewayAnswer answer;
  };
  std::mutex mutex_;
  std::deque<Held> held_;
  std::atomic<std::size_t> count_{0};
};

}  // namespace flotilla
