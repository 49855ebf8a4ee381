#include "shard/txn/one_shot.h"

#include <algorithm>
#include <map>
#include <string>
#include <variant>

#include "kv/format/command.h"
#include "kv/types/limits.h"
#include "shard/directory/locate.h"
#include "shard/txn/condition.h"

namespace flotilla {
namespace {

// Bounds the search for each comparison's key among the writes.
constexpr std::size_t kComparisonsMax = 16;

kv::WriteOp WriteOpOf(const TxnMutation& write, kv::Branch branch = {}) {
  return {.kind = write.deletes ? kv::WriteKind::kDelete : kv::WriteKind::kPut,
          .key = write.key,
          .value = write.value,
          .ttl_ms = write.ttl_ms,
          .branch = branch};
}

kv::Comparison ComparisonOf(const OneShotTxn::Comparison& one) {
  using kv::Comparison;
  Comparison comparison{.keys = {one.key}};
  switch (one.kind) {
    case kv::ConditionKind::kNone:
      comparison.orders = Comparison::kEqual | Comparison::kGreater;
      break;
    case kv::ConditionKind::kAbsent:
      break;
    case kv::ConditionKind::kExists:
      comparison.orders = Comparison::kGreater;
      break;
    case kv::ConditionKind::kVersionIs:
      comparison.number = static_cast<std::int64_t>(one.version.value());
      break;
    case kv::ConditionKind::kValueIs:
      comparison.field = Comparison::Field::kValue;
      comparison.value = one.value;
      break;
  }
  return comparison;
}

// Calls `visit(get, write)` for each get of the list, with the last earlier write of its key or
// null. The list must lie in one keyspace.
template <class Visit>
void ForEachGet(const std::vector<OneShotTxn::Operation>& list, Visit visit) {
  std::map<std::string_view, const TxnMutation*> written;
  for (const OneShotTxn::Operation& operation : list) {
    if (const auto* const write = std::get_if<TxnMutation>(&operation)) {
      written[write->key] = write;
    } else {
      const auto& get = std::get<OneShotTxn::Get>(operation);
      visit(get, written[get.key]);
    }
  }
}

// The keyspace of all its keys, if there is one.
std::optional<kv::KeyspaceId> OnlyKeyspaceOf(const OneShotTxn& txn) {
  std::optional<kv::KeyspaceId> only;
  bool several = false;
  txn.ForEachKey([&](kv::KeyspaceId keyspace, const std::string& /*key*/) {
    several = several || keyspace != only.value_or(keyspace);
    only = keyspace;
  });
  return several ? std::nullopt : only;
}

}  // namespace

bool OneShotTxn::Comparison::HoldsFor(const kv::GetResult& found) const {
  kv::WriteOp op;
  op.condition = kind;
  op.condition_version = version;
  op.condition_value = value;
  return ConditionHolds(op, found);
}

TxnFootprint OneShotTxn::Footprint() const {
  TxnFootprint footprint;
  for (const Comparison& one : compare) {
    footprint.keys.Add(one.keyspace, {one.key}, KeySet::kRead);
    footprint.newest_named = std::max(footprint.newest_named, one.version);
  }
  for (const auto* const list : {&success, &failure}) {
    for (const Operation& operation : *list) {
      if (const auto* const get = std::get_if<Get>(&operation)) {
        footprint.keys.Add(get->keyspace, {get->key}, KeySet::kRead);
        continue;
      }
      const auto& mutation = std::get<TxnMutation>(operation);
      footprint.keys.Add(mutation.keyspace, {mutation.key}, KeySet::kWrite);
      if (mutation.lease) footprint.leases.insert(mutation.lease);
    }
  }
  return footprint;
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
    command.ops.push_back(WriteOpOf(*write));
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

std::optional<BranchingOneShot> AsBranchingWrite(const OneShotTxn& txn,
                                                 const DirectoryImage* image) {
  const std::optional<kv::KeyspaceId> keyspace = OnlyKeyspaceOf(txn);
  if (txn.fence || !keyspace) return std::nullopt;
  kv::CommandView command{.keyspace = *keyspace, .reads_required = true};
  kv::Predicate& predicate = command.predicates.emplace_back();
  for (const OneShotTxn::Comparison& one : txn.compare) {
    predicate.comparisons.push_back(ComparisonOf(one));
  }
  std::size_t result_bytes_max = 0;
  std::shared_ptr<WriteGuards> guards;
  for (const bool passed : {true, false}) {
    const std::vector<OneShotTxn::Operation>& list = passed ? txn.success : txn.failure;
    const kv::Branch branch(0, passed);
    for (const OneShotTxn::Operation& operation : list) {
      const auto* const write = std::get_if<TxnMutation>(&operation);
      if (write == nullptr) continue;
      if (write->lease) {
        if (guards == nullptr) guards = std::make_shared<WriteGuards>();
        guards->leases.resize(command.ops.size());
        guards->leases.push_back(write->lease);
      }
      command.ops.push_back(WriteOpOf(*write, branch));
    }
    ForEachGet(list, [&](const OneShotTxn::Get& get, const TxnMutation* write) {
      if (write == nullptr) command.reads.push_back({.branch = branch, .key = get.key});
      if (write != nullptr) result_bytes_max += write->value.size();
    });
  }
  if (!command.reads.empty()) result_bytes_max += kv::kBranchReadBytesMax;
  if (command.ops.empty() || result_bytes_max > kv::kBatchBytesMax ||
      !(image != nullptr ? AllowsBranches(*image, command) : kv::ValidateCommand(command).ok())) {
    return std::nullopt;
  }
  if (image == nullptr) guards = ForDelegation(guards.get());
  return BranchingOneShot{{Bytes(kv::EncodeCommand(command)), std::move(guards)}, result_bytes_max};
}

OneShotResult ResultOfBranches(const OneShotTxn& txn, const kv::WriteResult& written) {
  OneShotResult result{.succeeded = !written.HasFailed(0), .timestamp = written.timestamp};
  std::size_t next_read = 0;
  ForEachGet(result.succeeded ? txn.success : txn.failure,
             [&](const OneShotTxn::Get& /*get*/, const TxnMutation* write) {
               if (write == nullptr) {
                 result.results.push_back(written.reads->at(next_read++));
               } else {
                 result.results.push_back({.found = !write->deletes, .value = write->value});
               }
             });
  return result;
}

}  // namespace flotilla
