#include "kv/apply/write_commands.h"

#include <algorithm>
#include <map>
#include <memory>
#include <optional>
#include <utility>

#include "base/planted.h"
#include "kv/format/user_range.h"
#include "kv/types/limits.h"

namespace flotilla::kv {
namespace {

bool MeetsCondition(const WriteOp& op, const Evaluator::Newest& newest, std::uint64_t now_ms) {
  const bool exists = newest.Exists(now_ms);
  switch (op.condition) {
    case ConditionKind::kNone:
      return true;
    case ConditionKind::kAbsent:
      return !exists;
    case ConditionKind::kExists:
      return exists;
    case ConditionKind::kVersionIs:
      return exists ? newest.timestamp == op.condition_version : !op.condition_version;
    case ConditionKind::kValueIs:
      return exists && newest.value == op.condition_value;
  }
  return false;
}

WriteResult TooLargeAt(Timestamp at) {
  return {.outcome = WriteOutcome::kTooLarge, .timestamp = at};
}

WriteResult GuardFailed(GuardFailure failure, Timestamp at) {
  return {.outcome = WriteOutcome::kConditionFailed,
          .timestamp = at,
          .failed_op = static_cast<std::uint32_t>(failure)};
}

}  // namespace

WriteResult WriteCommands::Apply(const CommandView& command, Timestamp at) {
  // This comes before the session, whose newest state is in the group that has the keys.
  const Share share = ShareOf(command);
  // The session records the refusal of a branching command that spans shards. Otherwise a late copy
  // could be applied after a merge, in addition to the transaction that has replaced it.
  const bool is_final = command.branches() && !Planted(Plant::kBranchRefusalForgotten);
  if (share == Share::kNone || (share == Share::kSome && !is_final)) {
    return Redirect(command, share, at);
  }
  const bool has_session = command.session.client && !Planted(Plant::kRetryExecutedTwice);
  if (has_session) {
    if (std::optional<WriteResult> first = sessions_.Recall(command.session, at)) return *first;
  }
  // It looks at all branches, so that no later copy of a refused command can be applied.
  if (HasStaleRegistration(command, at)) return GuardFailed(GuardFailure::kRegistrationStale, at);
  WriteResult result = Evaluate(command, share, at);
  if (has_session && result.outcome != WriteOutcome::kLocked) {
    sessions_.Record(command.session, at, result);
  }
  return result;
}

bool WriteCommands::HasStaleRegistration(const CommandView& command, Timestamp at) const {
  return std::ranges::any_of(command.ops, [&](const WriteOp& op) {
    if (!op.registered_at) return false;
    const bool old = MillisecondsOf(at) > MillisecondsOf(op.registered_at) + kRegistrationValidMs;
    return (old && !Planted(Plant::kRegistrationLasts)) ||
           (locks_.IsSealed(op.lease, op.registered_at) && !Planted(Plant::kSealIgnored));
  });
}

std::optional<WriteResult> WriteCommands::CheckLeases(const CommandView& command,
                                                      const BranchChoice& choice, Timestamp at) {
  std::map<std::uint64_t, std::size_t> added;
  for (const WriteOp& op : command.ops) {
    if ((op.lease == 0 && !op.keeps_lease) || !choice.Takes(op.branch)) continue;
    const Evaluator::Newest newest =
        versions_.Read(EncodeKey(command.keyspace, op.key), /*want_value=*/false);
    if (op.keeps_lease) {
      // Only a transaction can renew the attachment of a transaction, or report a lease's end.
      const std::uint64_t kept = newest.metadata.lease;
      if (kept != newest.indexed_lease() || locks_.IsSealed(kept, {})) return TooLargeAt(at);
    } else if (!op.registered_at) {
      return GuardFailed(GuardFailure::kLeaseNotFound, at);
    } else if (!command.large_leases && !command.high_limits &&
               newest.indexed_lease() != op.lease &&
               versions_.CountLeasedKeys(op.lease) + ++added[op.lease] > kLeasedKeysPerGroupMax) {
      return GuardFailed(GuardFailure::kLeaseFull, at);
    }
  }
  return std::nullopt;
}

WriteCommands::Share WriteCommands::ShareOf(const CommandView& command) {
  if (range_.sealed()) return Share::kNone;
  if (range_.unbounded() || Planted(Plant::kWritesUnowned)) return Share::kAll;
  std::optional<Share> first;
  const bool mixed = AnySpan(command, [&](const KeySpan& span, bool /*written*/) {
    const Share share = ShareOf(command.keyspace, span);
    if (!first) first = share;
    return share == Share::kSome || share != first;
  });
  return mixed ? Share::kSome : first.value_or(Share::kAll);
}

WriteCommands::Share WriteCommands::ShareOf(KeyspaceId keyspace, const KeySpan& span) {
  if (span.is_range) {
    const UserRange keys(keyspace, span.key, span.end);
    if (range_.ContainsAll(keys.first(), keys.past_last())) return Share::kAll;
    const bool apart =
        keys.past_last() <= range_.start || (!range_.end.empty() && keys.first() >= range_.end);
    return apart ? Share::kNone : Share::kSome;
  }
  key_.clear();
  AppendEncodedKey(key_, keyspace, span.key);
  return range_.Contains(key_) ? Share::kAll : Share::kNone;
}

WriteResult WriteCommands::Redirect(const CommandView& command, Share share, Timestamp at) const {
  // It may have been applied before a split. Both halves have the session, and neither has all
  // keys.
  if ((share == Share::kSome || range_.sealed()) && command.session.client) {
    const std::optional<WriteResult> first = sessions_.Recall(command.session, at);
    if (first && first->outcome != WriteOutcome::kSessionExpired) return *first;
  }
  return {.outcome = WriteOutcome::kWrongShard, .timestamp = at};
}

WriteResult WriteCommands::Evaluate(const CommandView& command, Share share, Timestamp at) {
  if (share != Share::kAll) return TooLargeAt(at);
  if (std::optional<Obstacle> obstacle = locks_.ObstacleTo(command)) {
    return {.outcome = WriteOutcome::kLocked,
            .timestamp = at,
            .obstacle = std::make_shared<const Obstacle>(*std::move(obstacle))};
  }
  BranchChoice choice(versions_, command, MillisecondsOf(at));
  if (!choice.Decide()) return TooLargeAt(at);
  std::optional<std::vector<GetResult>> reads = choice.Read();
  if (!reads && command.reads_required) return TooLargeAt(at);
  WriteResult result = Write(command, choice, at);
  if (result.outcome != WriteOutcome::kApplied) return result;
  result.failed_op = choice.failed_predicates();
  if (reads && !reads->empty()) {
    result.reads = std::make_shared<const std::vector<GetResult>>(*std::move(reads));
  }
  return result;
}

WriteResult WriteCommands::Write(const CommandView& command, const BranchChoice& choice,
                                 Timestamp at) {
  const std::uint64_t now_ms = MillisecondsOf(at);
  // Everything that can refuse the command comes before its first write.
  for (std::size_t i = 0; i < command.ops.size(); ++i) {
    const WriteOp& op = command.ops[i];
    if (op.condition == ConditionKind::kNone || !choice.Takes(op.branch)) continue;
    const Evaluator::Newest newest = versions_.Read(EncodeKey(command.keyspace, op.key),
                                                    op.condition == ConditionKind::kValueIs);
    if (MeetsCondition(op, newest, now_ms)) continue;
    return {.outcome = WriteOutcome::kConditionFailed,
            .timestamp = at,
            .failed_op = static_cast<std::uint32_t>(i),
            .actual_version = newest.Exists(now_ms) ? newest.timestamp : Timestamp()};
  }
  if (std::optional<WriteResult> refused = CheckLeases(command, choice, at)) return *refused;
  LiveKeys deleted;
  for (const WriteOp& op : command.ops) {
    if (op.kind != WriteKind::kDeleteRange || !choice.Takes(op.branch)) continue;
    const std::size_t limit = command.high_limits ? kDeletedKeysMax : kBatchOpsMax;
    AddDeleted(command.keyspace, op, at, limit, deleted);
    if (deleted.size() > limit) return TooLargeAt(at);
  }
  WriteResult result{.timestamp = at};
  for (const WriteOp& op : command.ops) {
    if (!choice.Takes(op.branch)) continue;
    if (op.kind == WriteKind::kPut) {
      versions_.Put(command.keyspace, op, at);
    } else if (op.kind == WriteKind::kDelete) {
      const std::string encoded = EncodeKey(command.keyspace, op.key);
      if (!versions_.Read(encoded, /*want_value=*/false).Exists(now_ms)) continue;
      versions_.Tombstone(encoded, at);
      ++result.affected;
    } else {
      if (command.ops.size() > 1) {  // Earlier operations may have changed the range.
        deleted.clear();
        AddDeleted(command.keyspace, op, at, SIZE_MAX, deleted);
      }
      for (const auto& [encoded, newest] : deleted) {
        versions_.Tombstone(encoded, at, TxnId(), /*expired_at_ms=*/0, &newest);
      }
      result.affected += deleted.size();
    }
  }
  return result;
}

void WriteCommands::AddDeleted(KeyspaceId keyspace, const WriteOp& op, Timestamp at,
                               std::size_t limit, LiveKeys& keys) {
  versions_.AnyLiveKey(UserRange(keyspace, op.key, op.end), MillisecondsOf(at),
                       /*want_value=*/false,
                       [&](std::string_view encoded, const Evaluator::Newest& newest) {
                         keys.emplace_back(encoded, newest);
                         return keys.size() > limit;
                       });
}

}  // namespace flotilla::kv
