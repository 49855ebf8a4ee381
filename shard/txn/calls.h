// TxnCalls: the steps of transactions (kv/format/txn_command.h) as calls of a gateway, for flows.
//
// On the strand of a scope.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/task.h"
#include "base/timestamp.h"
#include "kv/format/txn_command.h"
#include "shard/api/gateway.h"
#include "shard/local/local_client.h"
#include "shard/local/ordered_answers.h"
#include "shard/txn/plan.h"
#include "shard/txn/sweep_cursors.h"

namespace flotilla {

// When the first key expires that the parts of a transaction have looked at, as their prepares were
// answered. From then on it may not be committed: who reads as of a moment between finds neither
// the key nor anything of the transaction.
class FirstExpiry {
 public:
  void Note(const kv::WriteResult& prepared) {
    if (prepared.affected != 0) ms_ = std::min(ms_, prepared.affected);
  }
  bool Forbids(Timestamp commit) const { return MillisecondsOf(commit) >= ms_; }

 private:
  std::uint64_t ms_ = UINT64_MAX;
};

class TxnCalls {
 public:
  // Submits requests like a gateway, but returns WRONG_SHARD instead of retrying.
  using SubmitOnce = std::function<void(std::vector<GatewayRequest>, std::shared_ptr<AnswerSink>)>;
  // Only Prepare() needs `submit_once`.
  explicit TxnCalls(const LocalClient* client, SubmitOnce submit_once = nullptr)
      : client_(client), submit_once_(std::move(submit_once)) {}

  SweepCursors& sweep_cursors() { return sweep_cursors_; }

  // One step, at the routing key's group.
  Task<GatewayAnswer> Step(kv::TxnId txn, std::string key, decltype(kv::TxnCommand::step) step,
                           MonoTime deadline);
  // All at the same time; answers in their order.
  Task<std::vector<GatewayAnswer>> Steps(std::vector<Bytes> commands);
  // All parts, at the same time; answers in their order. A part that a group turns away since its
  // shard has changed is asked for again, as long as one group holds all of it: TXN_CONFLICT else.
  Task<std::vector<GatewayAnswer>> Prepare(std::vector<CommitPlan::Part> parts, MonoTime deadline);
  // Makes every Prepare() in flight stop waiting, as if its missing answers had been lost. The
  // coordinators then record an abort, unless it is too late for that. Any thread.
  void AbandonPrepares();

  // Fences all parts of a staged record together, and returns their results in order. OK has the
  // result of the part's prepare, and TXN_ABORTED means that the part will never be prepared.
  Task<std::vector<StatusOr<kv::WriteResult>>> Fence(kv::TxnId txn, kv::TxnRecord record);
  // What the record says from then on: OK with the commit's timestamp; TXN_ABORTED;
  // CONDITION_FAILED (if_absent).
  Task<StatusOr<Timestamp>> Decide(kv::TxnId txn, std::string anchor, kv::TxnDecide decide,
                                   MonoTime deadline);
  Task<StatusOr<std::optional<kv::TxnRecord>>> Record(kv::TxnId txn, std::string anchor);
  // In all groups that have a part of the span; of a keyspace that was dropped nothing is left.
  // Zero: rolled back.
  Task<Status> Resolve(kv::TxnId txn, kv::TxnPart span, Timestamp commit);
  // Resolves all spans concurrently, and then forgets the record.
  Task<Status> Finish(kv::TxnId txn, std::string anchor, std::vector<kv::TxnPart> spans,
                      Timestamp commit);

  // The keyspace of what was asked for is not there any more. It went when nothing of transactions
  // that had a part or their record in it was left to be decided (KeyspaceJobs::Drop).
  static bool IsDropped(const Status& status) {
    return ReasonOf(status) == Reason::kKeyspaceNotFound;
  }

  // What Fence() or Decide() asked for is settled: one way, or, TXN_ABORTED, the other.
  template <class T>
  static bool IsKnown(const StatusOr<T>& answer) {
    return answer.ok() || ReasonOf(answer.status()) == Reason::kTxnAborted;
  }

  const LocalClient& client() const { return *client_; }

  // Must be called before a transaction takes a lock or prepares.
  void NoteBegun(kv::TxnId txn) {
    kv::TxnId first = first_txn_;
    while (txn < first && !first_txn_.compare_exchange_weak(first, txn)) {
    }
  }
  // The oldest transaction that this process has coordinated, or the largest id if there is none.
  kv::TxnId first_txn() const { return first_txn_; }

 private:
  MonoTime Soon() const;

  const LocalClient* const client_;
  const SubmitOnce submit_once_;
  std::mutex preparing_mutex_;
  std::list<std::shared_ptr<OrderedAnswers>> preparing_;  // guarded by preparing_mutex_
  std::atomic<kv::TxnId> first_txn_{kv::TxnId(UINT64_MAX)};
  SweepCursors sweep_cursors_;
};

}  // namespace flotilla
