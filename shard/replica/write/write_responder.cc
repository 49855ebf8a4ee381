#include "shard/replica/write/write_responder.h"

#include <utility>

#include "base/planted.h"
#include "kv/format/txn_command.h"
#include "shard/request/answers.h"

namespace flotilla {

WriteResponder::WriteResponder(const kv::Store& store, const Leadership& leadership,
                               ReplicaInbox& inbox, ConcurrencyManager& concurrency,
                               AsyncReplication& async, ReadEvaluator& evaluator)
    : store_(store),
      leadership_(leadership),
      inbox_(inbox),
      concurrency_(concurrency),
      async_(async),
      evaluator_(evaluator) {}

void WriteResponder::Complete(Entry& entry, const std::vector<kv::WriteResult>& results) {
  if (results.size() != entry.writes.size()) {
    // A copy of this node has led the same term, and its entry was committed at this index.
    Fail(entry, Error(Reason::kOutcomeUnknown,
                      "another log entry replaced the write: retry it with the same client id and "
                      "sequence number"));
    return;
  }
  std::vector<Ticket> reads;
  AnswerCollector answers;
  Timestamp next = entry.first;
  for (std::size_t i = 0; i < results.size(); ++i) {
    const kv::WriteResult& result = results[i];
    const Ticket& write = entry.writes[i];
    const Timestamp at = std::exchange(next, next + kv::TimestampsOf(write.command()));
    if (result.outcome == kv::WriteOutcome::kApplied) {
      for (Ticket& read : concurrency_.OnWriteApplied(write)) reads.push_back(std::move(read));
    } else {
      concurrency_.OnWriteEnded(write);
      kv::TxnId txn;
      if (result.outcome != kv::WriteOutcome::kRepeated && !concurrency_.locks().empty() &&
          kv::PeekOnePhase(write.command(), txn)) {
        inbox_.AddRefusedCommit(at);  // Early readers may have seen its values.
      }
    }
    if (result.outcome == kv::WriteOutcome::kLocked) {
      concurrency_.WaitForIntent(*result.obstacle, write);
      continue;
    }
    GatewayAnswer answer = WriteAnswer(result, store_, leadership_.id(), leadership_.self());
    // What a transaction is told must survive the loss of this leader.
    if (!async_.IsCommitted(entry.index) && kv::IsTxnCommand(write.command()) &&
        !Planted(Plant::kTxnAnsweredAhead)) {
      async_.AnswerOnceCommitted(entry.index, write, std::move(answer), answers);
    } else {
      answers.Add(write, std::move(answer));
    }
  }
  // These hold contended locks now, so they are served without a detour through the raft strand.
  if (!reads.empty()) evaluator_.Evaluate(reads);
}

void WriteResponder::Fail(Entry& entry, const Status& status) {
  for (const Ticket& write : entry.writes) concurrency_.OnWriteEnded(write);
  const bool merged = inbox_.merged();
  if (ReasonOf(status) == Reason::kNotLeader && !merged) {
    std::vector<Ticket> open;
    for (Ticket& write : entry.writes) {
      if (write.batch->Return(write.slot)) open.push_back(std::move(write));
    }
    leadership_.RedirectFromAnyThread(std::move(open));
    return;
  }
  const Status failure = merged ? inbox_.StopStatus() : status;
  AnswerCollector answers;
  for (const Ticket& write : entry.writes) answers.Fail(write, failure);
}

}  // namespace flotilla
