// SpanningWrite: atomic writes whose keys lie in several shards or that have a fence, each as a
// transaction.
//
//   command ──▶ what it must know, as of a fresh timestamp ──▶ conditions hold? ──▶ Coordinator
//                  ▲                                                │ no
//                  └── TXN_CONFLICT: retry through Combiner         └─▶ CONDITION_FAILED
//
// Puts without a condition read nothing, so that no conflict is in their way.
//
// Exactly once: a write of a client's session has an anchor that all its tries have in common, and
// all of them put an intent there. So of two tries the later one waits at the anchor's group for
// the end of the first, and finds the answer in the session then, which is remembered in the entry
// that commits it. A condition that does not hold is remembered there as well, before it is told:
// else a try that is under way elsewhere might yet be committed, or have made it so.
//
// A contended write is delegated. Its delegate runs it here too, also if it branches. Only a
// combined commit can record branches in a session, so otherwise it refuses those as too large.
//
// On the strand of its scope.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/task.h"
#include "kv/format/command.h"
#include "shard/api/transactions.h"
#include "shard/txn/branch_evaluator.h"
#include "shard/txn/calls.h"
#include "shard/txn/combiner.h"
#include "shard/txn/coordinator.h"
#include "shard/txn/read_set.h"
#include "shard/txn/write_buffer.h"

namespace flotilla {

class SpanningWrite {
 public:
  // All outlive its tasks.
  SpanningWrite(TxnCalls* calls, Coordinator* coordinator, Combiner* combiner)
      : calls_(calls), coordinator_(coordinator), combiner_(combiner) {}

  // Its command is a kv::CommandView. Answers as a group does whose are all of its keys.
  // TXN_CONFLICT: it was refused until its time was up; nothing happened, but for what earlier
  // tries may have done.
  Task<GatewayAnswer> Run(WriteCall write, MonoTime deadline);

 private:
  // One try.
  struct Attempt {
    kv::TxnId txn;
    // When `txn` was given out.
    MonoTime begun;
    // It reads as of this timestamp.
    Timestamp start;
    // Under contention, the transaction `txn`. It holds the locks until it is destroyed.
    std::shared_ptr<Transaction> locks;
    // The same, if it is part of a combined commit. The attempt then reads and commits through it.
    CombinedTxn* combined = nullptr;
    LockOwner owner;
    kv::CommandView command;              // views into the encoded one
    const WriteGuards* guards = nullptr;  // Run() owns them.
    // The most keys that the ranges of the command may have.
    std::size_t range_keys_max = 0;
    // The same for all attempts, whichever branches they take.
    std::string anchor;
    std::optional<BranchEvaluator> branches;
    std::map<std::string, kv::GetResult, std::less<>> found;
    // The keys of range i of the command.
    std::vector<std::vector<std::string>> ranges;
    ReadSet reads;
  };
  Task<GatewayAnswer> Retry(WriteCall write, MonoTime deadline);
  // Returns nothing if this node has to run the write.
  Task<std::optional<GatewayAnswer>> Delegate(WriteCall write, TxnOptions options,
                                              MonoTime deadline);
  // Sets `first` to the result of an earlier copy of the write, if its session has one. It takes no
  // locks, but waits for an intent at the anchor.
  Task<Status> Recall(const Attempt* attempt, MonoTime deadline,
                      std::optional<GatewayAnswer>* first);
  // Sets the attempt's timestamps, and takes the locks if there is contention.
  Task<Status> Begin(std::shared_ptr<Attempt> attempt, TxnOptions options, MonoTime deadline);
  Task<GatewayAnswer> TryBranches(std::shared_ptr<Attempt> attempt, MonoTime deadline);
  Task<GatewayAnswer> Try(std::shared_ptr<Attempt> attempt, MonoTime deadline);
  Task<GatewayAnswer> Commit(std::shared_ptr<Attempt> attempt, CommitRequest request,
                             MonoTime deadline);
  // `result` is the write's result if the combined commit succeeds.
  static Task<GatewayAnswer> CommitCombined(std::shared_ptr<Attempt> attempt, WriteBuffer writes,
                                            kv::WriteResult result);
  // `call` is a BatchGetCall or a ScanCall.
  template <class Result, class Call>
  Task<StatusOr<Result>> Read(const Attempt* attempt, Call call, MonoTime deadline) const;
  Task<Status> ReadKeys(std::shared_ptr<Attempt> attempt, MonoTime deadline);
  Task<Status> ReadRanges(std::shared_ptr<Attempt> attempt, MonoTime deadline);
  Task<GatewayAnswer> Decline(std::shared_ptr<Attempt> attempt, kv::TxnDecline decline,
                              MonoTime deadline);

  TxnCalls* const calls_;
  Coordinator* const coordinator_;
  Combiner* const combiner_;
  // The weight of the delegated writes that it is running.
  std::size_t delegated_bytes_ = 0;
};

}  // namespace flotilla
