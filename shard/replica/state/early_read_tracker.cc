#include "shard/replica/state/early_read_tracker.h"

#include <algorithm>
#include <string>
#include <utility>

#include "kv/format/key_codec.h"
#include "shard/locking/write_spans.h"

namespace flotilla {
namespace {

// The values of a larger commit are not exposed before it is applied.
constexpr std::size_t kEarlyBytesMax = 64 * 1024;

}  // namespace

void EarlyReadTracker::OnProposed(raft::Index index, Timestamp first,
                                  const std::vector<Ticket>& writes) {
  if (concurrency_.locks().empty()) return Clear();
  proposed_.Drop(group_.applied());
  GroupLocks::Freed freed;
  for (const Ticket& ticket : writes) {
    const std::string_view command = ticket.command();
    const Timestamp at = std::exchange(first, first + kv::TimestampsOf(command));
    kv::TxnCommand commit;
    if (!IsCertain(command, commit)) {
      ForgetKeysOf(command);
      continue;
    }
    for (const kv::TxnWrite& write : std::get<kv::TxnPrepare>(commit.step).writes) {
      // An absent key has no version by which a reader could later check what it saw.
      if (write.deletes || write.ttl_ms != 0) {
        proposed_.Forget(write.key);
        continue;
      }
      proposed_.Note(write.key, {.value = std::string(write.value), .version = at, .index = index});
    }
    freed.Add(concurrency_.BeginCommit(commit.txn));
  }
  {
    // Only gets of one key are among `freed.reads`.
    AnswerCollector answers;
    std::erase_if(freed.reads,
                  [&](const GroupLocks::Waited& read) { return TryAnswer(read.ticket, answers); });
  }
  concurrency_.Resume(std::move(freed));
}

bool EarlyReadTracker::IsCertain(std::string_view command, kv::TxnCommand& commit) const {
  kv::TxnId txn;
  if (command.size() > kEarlyBytesMax || !kv::PeekOnePhase(command, txn)) return false;
  if (!kv::DecodeTxnCommand(command, commit).ok()) return false;
  const auto& prepare = std::get<kv::TxnPrepare>(commit.step);
  const GroupLocks& locks = concurrency_.locks();
  const Timestamp applied = store_.last_timestamp();
  const auto will_pass = [&](const kv::TxnCheck& check) {
    return check.exact &&
           locks.Holds(txn, {.start = std::string(check.key), .strength = LockStrength::kShare}) &&
           proposed_.IsGood(check.key, check.version, applied);
  };
  const auto is_locked = [&](const kv::TxnWrite& write) {
    return locks.Holds(txn, {.start = std::string(write.key)}) && store_.locks().IsFree(write.key);
  };
  return prepare.ranges.empty() && prepare.combined == 0 &&
         std::ranges::all_of(prepare.checks, will_pass) &&
         std::ranges::all_of(prepare.writes, is_locked);
}

void EarlyReadTracker::ForgetKeysOf(std::string_view command) {
  if (proposed_.empty()) return;
  if (command.size() > kEarlyBytesMax) return Clear();
  for (const LockSpan& span : SpansOf(command).spans) {
    if (span.strength == LockStrength::kShare) continue;
    if (!span.end.empty()) return Clear();
    proposed_.Forget(span.start);
  }
}

bool EarlyReadTracker::TryAnswer(const Ticket& read, AnswerCollector& answers) {
  const auto& call = std::get<BatchGetCall>(read.request().call);
  if (call.keys.size() != 1 || !call.lock->early) return false;
  const ProposedValues::Value* const found =
      proposed_.Find(kv::EncodeKey(call.keyspace, call.keys.front()), group_.applied());
  if (found == nullptr || call.lock->patience == LockPatience::kSkipLocked) return false;
  if (!read.batch->Begin(read.slot)) return true;
  kv::GetResult result{.found = true, .proposed = true, .version = found->version};
  if (!call.lock->keys_only) result.value = found->value;
  GatewayAnswer answer;
  answer.origin = leadership_.Origin(found->version);
  answer.result = std::vector<kv::GetResult>{std::move(result)};
  answers.Add(read, std::move(answer));
  return true;
}

}  // namespace flotilla
