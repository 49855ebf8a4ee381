#include "kv/apply/at_once.h"

#include <algorithm>
#include <string>
#include <variant>

#include "kv/apply/evaluator.h"
#include "kv/format/key_codec.h"
#include "kv/format/txn_rows.h"

namespace flotilla::kv {
namespace {

// Each takes a microsecond or two, and is done again when the entry is applied.
constexpr int kLooksMax = 32;

}  // namespace

bool AtOnce::Applies(std::string_view payload, std::uint64_t next_expiry_ms) {
  StatusOr<CommandBatchReader> batch = CommandBatchReader::Open(payload);
  if (!batch.ok()) return false;
  // Keys whose time has come are looked for in the database.
  if (ExpiryIsDue(*batch, next_expiry_ms)) return false;
  std::string_view encoded;
  Timestamp timestamp;
  looks_ = 0;
  while (batch->Next(encoded, timestamp)) {
    const bool applies = IsTxnCommand(encoded)
                             ? DecodeTxnCommand(encoded, txn_command_).ok() && Applies(txn_command_)
                             : DecodeCommand(encoded, command_).ok() && Applies(command_);
    if (!applies) return false;
  }
  return batch->status().ok();
}

bool AtOnce::Applies(const CommandView& command) {
  const auto is_cached = [&](const KeySpan& span) {
    return !span.is_range && IsRead(EncodeKey(command.keyspace, span.key));
  };
  const auto applies = [&](const WriteOp& op) {
    return (op.kind == WriteKind::kPut && op.condition == ConditionKind::kNone &&
            !op.needs_previous()) ||
           is_cached(op.keys());
  };
  return std::ranges::all_of(command.ops, applies) &&
         !AnySpan(command,
                  [&](const KeySpan& span, bool written) { return !written && !is_cached(span); });
}

bool AtOnce::Applies(const TxnCommand& command) {
  if (const auto* prepare = std::get_if<TxnPrepare>(&command.step)) {
    return Applies(*prepare, prepare->as_of ? prepare->as_of : Timestamp(command.txn.value()));
  }
  if (const auto* decide = std::get_if<TxnDecide>(&command.step)) {
    return decide->last.empty() || Resolves(command.txn, command.key, decide->last, decide->commit);
  }
  if (const auto* resolve = std::get_if<TxnResolve>(&command.step)) {
    return Resolves(command.txn, command.key, resolve->last, resolve->commit);
  }
  if (const auto* release = std::get_if<TxnRelease>(&command.step)) {
    return Resolves(command.txn, command.key, release->last, release->commit);
  }
  return !std::holds_alternative<TxnIngest>(command.step);
}

bool AtOnce::Applies(const TxnPrepare& prepare, Timestamp as_of) {
  const bool first_wins = prepare.isolation >= Isolation::kRepeatableRead;
  return prepare.ranges.empty() &&
         std::all_of(prepare.writes.begin(), prepare.writes.end(),
                     [&](const TxnWrite& write) {
                       return !first_wins || IsKnownSince(write.key, as_of);
                     }) &&
         std::all_of(prepare.checks.begin(), prepare.checks.end(), [&](const TxnCheck& check) {
           return check.exact ? IsRead(check.key) : IsKnownSince(check.key, as_of);
         });
}

bool AtOnce::Resolves(TxnId txn, std::string_view first, std::string_view last, Timestamp commit) {
  const Locks::Own own = locks_.Of(txn, first, last, kLooksMax);
  if (own.keys.size() >= kLooksMax) return false;
  if (!commit) return true;
  if (!own.range_intents.empty()) return false;
  // Versions are looked at only for an intent that a repeated prepare has left: that may wait.
  return std::all_of(own.keys.begin(), own.keys.end(), [&](const auto& one) {
    const auto& [key, kind] = one;
    if (kind == LockKind::kShared) return true;
    const std::string row_key = LockRowKey(LockTag::kLock, key, txn);
    return intents_.Has(row_key) || database_.IsInMemory(database_.locks(), row_key);
  });
}

bool AtOnce::IsRead(std::string_view encoded_key) {
  return ++looks_ <= kLooksMax && rows_.Find(encoded_key, [](Timestamp, std::string_view) {});
}

}  // namespace flotilla::kv
