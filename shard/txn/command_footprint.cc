#include "shard/txn/command_footprint.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "shard/api/footprint.h"

namespace flotilla {
namespace {

void AddBranches(const kv::CommandView& command, TxnFootprint& footprint) {
  using enum kv::Comparison::Field;
  for (const kv::Predicate& predicate : command.predicates) {
    for (const kv::Comparison& one : predicate.comparisons) {
      footprint.keys.Add(command.keyspace, one.keys, KeySet::kRead);
      if (one.number <= 0 || (one.field != kVersion && one.field != kCreated)) continue;
      footprint.newest_named =
          std::max(footprint.newest_named, Timestamp(static_cast<std::uint64_t>(one.number)));
    }
  }
  for (const kv::BranchRead& read : command.reads) {
    footprint.keys.Add(command.keyspace, {read.key}, KeySet::kRead);
  }
}

}  // namespace

bool IsRange(const kv::WriteOp& op) { return op.kind == kv::WriteKind::kDeleteRange; }

bool MustRead(const kv::WriteOp& op) {
  return !IsRange(op) && (op.condition != kv::ConditionKind::kNone ||
                          op.kind == kv::WriteKind::kDelete || op.keeps_value || op.keeps_lease);
}

std::string AnchorOf(const kv::CommandView& command) {
  for (const kv::WriteOp& op : command.ops) {
    if (!IsRange(op)) return std::string(op.key);
  }
  const std::string_view start = command.ops.front().key;
  return start.empty() ? std::string(1, '\0') : std::string(start);
}

Status DecodeWithLeases(const WriteCall& write, kv::CommandView& command) {
  RETURN_IF_ERROR(kv::DecodeCommand(write.command.view(), command));
  for (std::size_t i = 0; write.guards != nullptr && i < command.ops.size(); ++i) {
    kv::WriteOp& op = command.ops[i];
    // The command names its leases if it was meant for one shard, which has split since.
    if (op.kind != kv::WriteKind::kPut || op.lease != 0) continue;
    op.lease = write.guards->LeaseOf(i).value();
  }
  return absl::OkStatus();
}

TxnOptions OptionsFor(const kv::CommandView& command, const WriteGuards& guards) {
  auto footprint = std::make_shared<TxnFootprint>();
  for (const kv::WriteOp& op : command.ops) {
    footprint->keys.Add(command.keyspace, op.keys(),
                        MustRead(op) ? KeySet::kRead | KeySet::kWrite : KeySet::kWrite);
    footprint->newest_named = std::max(footprint->newest_named, op.condition_version);
    if (op.lease != 0) footprint->leases.emplace(op.lease);
  }
  AddBranches(command, *footprint);
  if (guards.delegated) footprint->delegation = TxnFootprint::Delegation::kReceived;
  footprint->session = command.session;
  return {.fence = guards.fence, .footprint = std::move(footprint)};
}

}  // namespace flotilla
