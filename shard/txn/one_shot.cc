#include "shard/txn/one_shot.h"

#include <algorithm>
#include <string>
#include <variant>

#include "kv/format/command.h"
#include "shard/txn/condition.h"

namespace flotilla {
namespace {

// Bounds the search for each comparison's key among the writes.
constexpr std::size_t kComparisonsMax = 16;

}  // namespace

bool OneShotTxn::Comparison::HoldsFor(const kv::GetResult& found) const {
  kv::WriteOp op;
  op.condition = kind;
  op.condition_version = version;
  op.condition_value = value;
  return ConditionHolds(op, found);
}

bool OneShotTxn::Reads() const {
  const auto is_get = [](const Operation& one) { return std::holds_alternative<Get>(one); };
  return std::ranges::any_of(success, is_get) || std::ranges::any_of(failure, is_get);
}

std::optional<Bytes> AsOneWrite(const OneShotTxn& txn) {
  if (txn.fence || txn.success.empty() || txn.compare.size() > kComparisonsMax) return std::nullopt;
  kv::CommandView command;
  command.ops.reserve(txn.success.size());
  for (const OneShotTxn::Operation& operation : txn.success) {
    const auto* write = std::get_if<TxnMutation>(&operation);
    if (write == nullptr || write->lease) return std::nullopt;
    if (command.ops.empty()) command.keyspace = write->keyspace;
    if (write->keyspace != command.keyspace) return std::nullopt;
    command.ops.push_back({.kind = write->deletes ? kv::WriteKind::kDelete : kv::WriteKind::kPut,
                           .key = write->key,
                           .value = write->value,
                           .ttl_ms = write->ttl_ms});
  }
  for (const OneShotTxn::Comparison& one : txn.compare) {
    const auto op = std::find_if(command.ops.begin(), command.ops.end(),
                                 [&](const kv::WriteOp& each) { return each.key == one.key; });
    const bool fits = one.keyspace == command.keyspace && op != command.ops.end() &&
                      op->condition == kv::ConditionKind::kNone;
    if (!fits) return std::nullopt;
    op->condition = one.kind;
    op->condition_version = one.version;
    op->condition_value = one.value;
  }
  if (!kv::ValidateCommand(command).ok()) return std::nullopt;
  return Bytes(kv::EncodeCommand(command));
}

}  // namespace flotilla
