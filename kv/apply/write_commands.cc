#include "kv/apply/write_commands.h"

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
  if (!command.session.client || Planted(Plant::kRetryExecutedTwice)) {
    return Evaluate(command, share, at);
  }
  if (std::optional<WriteResult> first = sessions_.Recall(command.session, at)) return *first;
  WriteResult result = Evaluate(command, share, at);
  if (result.outcome != WriteOutcome::kLocked) sessions_.Record(command.session, at, result);
  return result;
}

WriteCommands::Share WriteCommands::ShareOf(const CommandView& command) {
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
  if (share == Share::kSome && command.session.client) {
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
  std::vector<std::string> deleted;
  for (const WriteOp& op : command.ops) {
    if (op.kind != WriteKind::kDeleteRange || !choice.Takes(op.branch)) continue;
    AddDeleted(command.keyspace, op, at, kBatchOpsMax, deleted);
    if (deleted.size() > kBatchOpsMax) return TooLargeAt(at);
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
      for (const std::string& encoded : deleted) versions_.Tombstone(encoded, at);
      result.affected += deleted.size();
    }
  }
  return result;
}

void WriteCommands::AddDeleted(KeyspaceId keyspace, const WriteOp& op, Timestamp at,
                               std::size_t limit, std::vector<std::string>& keys) {
  versions_.AnyLiveKey(UserRange(keyspace, op.key, op.end), MillisecondsOf(at),
                       /*want_value=*/false,
                       [&](std::string_view encoded, const Evaluator::Newest& /*newest*/) {
                         keys.emplace_back(encoded);
                         return keys.size() > limit;
                       });
}

}  // namespace flotilla::kv
