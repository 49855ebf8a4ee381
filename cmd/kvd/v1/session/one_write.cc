#include "cmd/kvd/v1/session/one_write.h"

#include <algorithm>
#include <string>
#include <variant>

#include "kv/format/command.h"

namespace flotilla {
namespace {

// Each is looked for among the writes.
constexpr std::size_t kComparisonsMax = 16;

}  // namespace

std::optional<Bytes> AsOneWrite(const DecodedExecute& plan) {
  if (plan.success.empty() || plan.compare.size() > kComparisonsMax) return std::nullopt;
  kv::CommandView command;
  command.ops.reserve(plan.success.size());
  for (const DecodedExecute::Operation& operation : plan.success) {
    const auto* write = std::get_if<TxnMutation>(&operation);
    if (write == nullptr) return std::nullopt;
    if (command.ops.empty()) command.keyspace = write->keyspace;
    if (write->keyspace != command.keyspace) return std::nullopt;
    command.ops.push_back({.kind = write->deletes ? kv::WriteKind::kDelete : kv::WriteKind::kPut,
                           .key = write->key,
                           .value = write->value,
                           .ttl_ms = write->ttl_ms});
  }
  for (const DecodedExecute::Comparison& one : plan.compare) {
    const std::string& key = one.get.keys.front();
    const auto op = std::find_if(command.ops.begin(), command.ops.end(),
                                 [&](const kv::WriteOp& each) { return each.key == key; });
    const bool fits = one.get.keyspace == command.keyspace && op != command.ops.end() &&
                      op->condition == kv::ConditionKind::kNone;
    if (!fits) return std::nullopt;
    op->condition = one.op.condition;
    op->condition_version = one.op.condition_version;
    op->condition_value = one.op.condition_value;
  }
  if (!kv::ValidateCommand(command).ok()) return std::nullopt;
  return Bytes(kv::EncodeCommand(command));
}

}  // namespace flotilla
