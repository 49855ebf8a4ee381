// TxnSteps: what the steps of transactions do, given the state and the log alone.
//
// Place in the picture: the evaluator (kv/apply/evaluator.h) hands the commands of transactions on
// to it; versions go through the evaluator, locks through Locks and the batch. Apply strand.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "kv/apply/evaluator.h"
#include "kv/format/txn_command.h"
#include "kv/format/txn_rows.h"
#include "kv/txn/locks.h"

namespace flotilla::kv {

class TxnSteps {
 public:
  TxnSteps(Evaluator& versions, const ShardRange& range, Locks& locks, Sessions& sessions)
      : versions_(versions), range_(range), locks_(locks), sessions_(sessions) {}

  // `at`: of the command in the log.
  // `entry`: the first timestamp of its log entry.
  WriteResult Apply(const TxnCommand& command, Timestamp entry, Timestamp at);
  // All commands of the entry were applied.
  void EndEntry(Timestamp entry);
  // Records and fences that no step can need any more go, some of them.
  void ForgetNeedless(Timestamp at);

 private:
  // One step.
  struct Context {
    std::string_view key;
    TxnId txn;
    Timestamp entry;
    Timestamp at;
  };
  WriteResult Apply(const Context& context, const TxnPrepare& prepare);
  WriteResult Apply(const Context& context, const TxnFence& fence);
  WriteResult Apply(const Context& context, const TxnDecide& decide);
  WriteResult Apply(const Context& context, const TxnResolve& resolve);
  WriteResult Apply(const Context& context, const TxnForget& forget);
  WriteResult Apply(const Context& context, const TxnDecline& decline);
  WriteResult Apply(const Context& context, const TxnIngest& ingest);
  WriteResult Apply(const Context& context, const TxnSeal& seal);
  WriteResult Apply(const Context& context, const TxnRelease& release);
  // Of what the group holds from the routing key to `last`; `commit` zero: it goes.
  WriteResult Resolve(const Context& context, std::string_view last, Timestamp commit);
  // The same for the locks of one part or of all. It leaves the receipts.
  WriteResult ResolveLocks(const Context& context, std::string_view last, Timestamp commit,
                           std::optional<std::uint32_t> part);
  // After a commit it takes one step of the first intent. Returns whether none is left.
  bool ResolveRangeIntents(const std::vector<RangeIntent>& intents, Timestamp commit);
  // Of a transaction that is over.
  WriteResult ResolveAs(const Context& context, const TxnRecord& record, std::string_view last);
  // `entry`: as of Apply().
  bool Forget(std::string_view anchor, TxnId txn, Timestamp entry);

  bool HoldsAll(const TxnPrepare& prepare) const;
  // What it was answered when it came before; nothing: it has not.
  bool CameBefore(const Context& context, const TxnPrepare& prepare, WriteResult& result) const;
  // What the session's write was answered; nothing: it has not been.
  std::optional<WriteResult> AnsweredBefore(const Context& context, const Session& session) const;
  // Whether a request of a combined commit has a result in its session already.
  bool RepeatsAny(const Context& context, const TxnPrepare& prepare) const;
  // Writes the version, or the versions and session results of a combined commit.
  void Commit(const Context& context, const TxnWrite& write, bool combined, Timestamp commit);
  // It is committed: whoever repeats the session's write is to be told.
  void Remember(const TxnSession& session, Timestamp commit, Timestamp at);
  // Somebody's lock in the way, or a version that the transaction must not miss. If not, and a key
  // that was looked at expires before the transaction may be committed by another part, then
  // `affected` says when the first of them does, in milliseconds.
  bool IsObstructed(const Context& context, const TxnPrepare& prepare, WriteResult& result);
  // `check` has a version in any case: that which the newest must not be above, or must be.
  bool HasChanged(const Context& context, const TxnPrepare& prepare, const TxnCheck& check,
                  WriteResult& result);
  // The same of a range, which has a timestamp in any case. `only`: as of Evaluator::ChangeAfter().
  bool HasChangedIn(const Context& context, const TxnPrepare& prepare, TxnRange range,
                    const UserRange* only, WriteResult& result);
  // `first_expiry_ms`: as IsObstructed() has found it.
  void Lock(const Context& context, const TxnPrepare& prepare, std::uint64_t first_expiry_ms);
  void SetRecord(std::string_view anchor, TxnId txn, TxnRecord record);
  void SetRangeIntent(RangeIntent intent);
  void Put(LockTag tag, std::string_view key, TxnId txn, std::string_view value);
  void Remove(LockTag tag, std::string_view key, TxnId txn);

  Evaluator& versions_;
  const ShardRange& range_;
  Locks& locks_;
  Sessions& sessions_;
};

}  // namespace flotilla::kv
