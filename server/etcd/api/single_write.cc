#include "server/etcd/api/single_write.h"

#include <algorithm>
#include <span>
#include <utility>

#include "server/etcd/api/requests.h"
#include "shard/directory/locate.h"

namespace flotilla::etcd {
namespace {

// These functions return false if a command cannot express their argument.

bool AddOperation(const pb::RequestOp& op, SingleWrite& write) {
  std::vector<kv::WriteOp>& ops = write.command.ops;
  if (op.has_request_range()) {
    if (op.request_range().revision() > 0) write.past_ranges.push_back(&op.request_range());
    return op.request_range().revision() >= 0;
  }
  if (op.has_request_txn()) return false;
  if (op.has_request_put()) {
    const pb::PutRequest& put = op.request_put();
    if (put.lease() != 0) {
      if (write.guards == nullptr) write.guards = std::make_shared<WriteGuards>();
      write.guards->leases.resize(ops.size());
      write.guards->leases.emplace_back(static_cast<std::uint64_t>(put.lease()));
    }
    const bool keeps = put.ignore_value() || put.ignore_lease();
    ops.push_back({.key = put.key(),
                   .value = put.value(),
                   .condition = keeps ? kv::ConditionKind::kExists : kv::ConditionKind::kNone,
                   .keeps_value = put.ignore_value(),
                   .keeps_lease = put.ignore_lease()});
    return !keeps || write.command.branches();
  }
  const pb::DeleteRangeRequest& removal = op.request_delete_range();
  const Span span = Span::Of(removal);
  kv::WriteOp& added = ops.emplace_back();
  added.key = removal.key();
  added.kind = span.is_key() ? kv::WriteKind::kDelete : kv::WriteKind::kDeleteRange;
  if (!span.is_key() && !span.end.empty()) added.end = removal.range_end();
  return !span.empty();
}

bool SetCondition(const pb::Compare& compare, const Revisions& revisions, kv::WriteOp& op) {
  using Compare = pb::Compare;
  const bool equal = compare.result() == Compare::EQUAL;
  if (compare.target() == Compare::VALUE) {
    op.condition = kv::ConditionKind::kValueIs;
    op.condition_value = compare.value();
    return equal;
  }
  if (compare.target() == Compare::MOD && compare.mod_revision() > kFirstRevision) {
    op.condition = kv::ConditionKind::kVersionIs;
    op.condition_version = revisions.TimestampOf(compare.mod_revision());
    return equal;
  }
  // These three are zero exactly if the key does not exist.
  op.condition = equal ? kv::ConditionKind::kAbsent : kv::ConditionKind::kExists;
  return (compare.target() == Compare::MOD || compare.target() == Compare::CREATE ||
          compare.target() == Compare::VERSION) &&
         (compare.mod_revision() | compare.create_revision() | compare.version()) == 0 &&
         (equal || compare.result() == Compare::GREATER || compare.result() == Compare::NOT_EQUAL);
}

bool AddComparison(const pb::Compare& compare, const Revisions& revisions,
                   kv::Predicate& predicate) {
  using Compare = pb::Compare;
  using kv::Comparison;
  using enum Comparison::Field;
  if (!Compare::CompareResult_IsValid(compare.result())) return false;
  Comparison& added = predicate.comparisons.emplace_back();
  const Span span = Span::Of(compare);
  added.keys = {.key = compare.key(), .is_range = !span.is_key()};
  if (!span.is_key() && !span.end.empty()) added.keys.end = compare.range_end();
  added.orders = compare.result() == Compare::EQUAL     ? Comparison::kEqual
                 : compare.result() == Compare::LESS    ? Comparison::kLess
                 : compare.result() == Compare::GREATER ? Comparison::kGreater
                                                        : Comparison::kLess | Comparison::kGreater;
  const auto set = [&added](Comparison::Field field, std::int64_t number) {
    added.field = field;
    added.number = number;
    return true;
  };
  // Both are zero for a missing key, and have the same order for all others.
  const auto timestamp_of = [&revisions](std::int64_t revision) {
    if (revision <= 0) return revision;
    return static_cast<std::int64_t>(
        std::clamp<std::uint64_t>(revisions.TimestampOf(revision).value(), 1, INT64_MAX));
  };
  switch (compare.target()) {
    case Compare::VALUE:
      added.value = compare.value();
      return set(kValue, 0);
    case Compare::MOD:
      return set(kVersion, timestamp_of(compare.mod_revision()));
    case Compare::CREATE:
      return set(kCreated, timestamp_of(compare.create_revision()));
    case Compare::VERSION:
      return set(kPuts, compare.version());
    case Compare::LEASE:
      return set(kLease, compare.lease());
    default:
      return false;
  }
}

bool AddTransaction(const pb::TxnRequest& txn, kv::Branch parent, const Revisions& revisions,
                    SingleWrite& write) {
  kv::CommandView& command = write.command;
  const std::size_t number = command.predicates.size();
  if (number == kv::kPredicatesMax) return false;
  write.predicates.push_back(&txn);
  command.predicates.push_back({.branch = parent});
  for (const pb::Compare& compare : txn.compare()) {
    if (!AddComparison(compare, revisions, command.predicates.back())) return false;
  }
  for (const bool passed : {true, false}) {
    const auto& list = passed ? txn.success() : txn.failure();
    const kv::Branch branch(number, passed);
    for (const pb::RequestOp& op : list) {
      if (op.has_request_txn()) {
        if (!AddTransaction(op.request_txn(), branch, revisions, write)) return false;
        continue;
      }
      if (!AddOperation(op, write)) return false;
      if (!op.has_request_range()) command.ops.back().branch = branch;
      if (const std::string* const key = KeyReadBy(op)) command.reads.push_back({branch, *key});
    }
  }
  return true;
}

// The branch must not be the root.
std::size_t PredicateOf(kv::Branch branch) { return (branch.code() - 1u) / 2; }

// Whether one evaluation of the command can take both branches.
bool AreCompatible(const kv::CommandView& command, kv::Branch a, kv::Branch b) {
  while (a != b) {
    if (a.code() < b.code()) std::swap(a, b);
    if (b != kv::Branch() && PredicateOf(a) == PredicateOf(b)) return false;
    a = command.predicates[PredicateOf(a)].branch;
  }
  return true;
}

// Whether `outer` is taken whenever `inner` is.
bool Encloses(const kv::CommandView& command, kv::Branch outer, kv::Branch inner) {
  while (inner.code() > outer.code()) inner = command.predicates[PredicateOf(inner)].branch;
  return inner == outer;
}

bool Removes(const kv::WriteOp& removal, const kv::WriteOp& put) {
  if (put.kind != kv::WriteKind::kPut) return false;
  if (removal.kind == kv::WriteKind::kDelete) return put.key == removal.key;
  return put.key >= removal.key && (removal.end.empty() || put.key < removal.end);
}

// The keys of that deletion that are certainly put after it.
std::set<std::string_view> KeysPutAfter(const kv::CommandView& command, std::size_t index) {
  std::set<std::string_view> keys;
  const kv::WriteOp& removal = command.ops[index];
  if (removal.kind == kv::WriteKind::kPut) return keys;
  for (const kv::WriteOp& put : std::span(command.ops).subspan(index + 1)) {
    if (Removes(removal, put) && !put.keeps_value && !put.keeps_lease &&
        Encloses(command, put.branch, removal.branch)) {
      keys.insert(put.key);
    }
  }
  return keys;
}

// Divides the deletions around those keys, which gives the net effect.
void SpareLaterPuts(SingleWrite& write) {
  constexpr std::size_t kAddedPartsMax = 1024;
  write.spared = std::make_shared<std::deque<std::string>>();
  std::vector<kv::WriteOp> ops;
  std::vector<LeaseId> leases;
  for (std::size_t i = 0; i < write.command.ops.size(); ++i) {
    if (write.spared->size() > kAddedPartsMax) return;
    kv::WriteOp rest = write.command.ops[i];
    const std::set<std::string_view> keys = KeysPutAfter(write.command, i);
    if (rest.kind == kv::WriteKind::kDelete && !keys.empty()) continue;
    for (const std::string_view key : keys) {
      if (rest.key < key) ops.emplace_back(rest).end = key;
      rest.key = write.spared->emplace_back(std::string(key) + '\0');
    }
    if (rest.end.empty() || rest.key < rest.end) ops.push_back(rest);
    leases.resize(ops.size(), write.guards != nullptr ? write.guards->LeaseOf(i) : LeaseId());
  }
  write.command.ops = std::move(ops);
  if (write.guards != nullptr) write.guards->leases = std::move(leases);
}

// etcd allows it with a deletion that has no end or is nested. Only the net effect is to be stored.
// One entry does that unless the deletion comes first. With `delegated`, a put counts only if it
// can fail in a way that the net effect hides: it has a lease and is deleted later, or keeps the
// value or the lease of a key that was deleted earlier.
bool DeletesWhatItPuts(const kv::CommandView& command, const WriteGuards* guards = nullptr,
                       bool delegated = false) {
  for (const kv::WriteOp& removal : command.ops) {
    if (removal.kind == kv::WriteKind::kPut) continue;
    const auto is_removed = [&](const kv::WriteOp& put) {
      const bool leased =
          guards != nullptr && guards->LeaseOf(static_cast<std::size_t>(&put - command.ops.data()));
      const bool fallible = &put < &removal ? leased : put.keeps_value || put.keeps_lease;
      return Removes(removal, put) && (delegated ? fallible : &removal < &put) &&
             AreCompatible(command, put.branch, removal.branch);
    };
    if (std::ranges::any_of(command.ops, is_removed)) return true;
  }
  return false;
}

std::optional<SingleWrite> WithBranches(const pb::TxnRequest& request, const Keyspace& keyspace,
                                        const DirectoryImage& image) {
  SingleWrite write{.command = {.keyspace = keyspace.id}};
  if (!AddTransaction(request, kv::Branch(), keyspace.revisions, write) ||
      write.command.ops.empty()) {
    return std::nullopt;
  }
  if (write.predicates.size() <= kv::kReportedPredicatesMax) return write;
  if (image.cluster_version() < kManyPredicatesVersion) return std::nullopt;
  for (const kv::Predicate& predicate : write.command.predicates) {
    for (const kv::Comparison& one : predicate.comparisons) {
      if (!one.keys.is_range) write.compared.insert(one.keys.key);
    }
  }
  for (const std::string_view key : write.compared) write.command.reads.push_back({.key = key});
  return write;
}

}  // namespace

const std::string* KeyReadBy(const pb::RequestOp& op) {
  const pb::PutRequest& put = op.request_put();
  if (put.prev_kv() || put.ignore_value() || put.ignore_lease()) return &put.key();
  if (const pb::DeleteRangeRequest& removal = op.request_delete_range(); removal.prev_kv()) {
    return removal.range_end().empty() ? &removal.key() : nullptr;
  }
  const pb::RangeRequest& range = op.request_range();
  const bool is_one = op.has_request_range() && range.range_end().empty() && range.revision() == 0;
  return is_one ? &range.key() : nullptr;
}

std::optional<SingleWrite> AsBranchingWrite(const pb::TxnRequest& request, const Keyspace& keyspace,
                                            const DirectoryImage& image) {
  const auto is_plain = [](const pb::RequestOp& op) {
    return !op.has_request_txn() && KeyReadBy(op) == nullptr;
  };
  const bool puts_and_deletes =
      std::ranges::any_of(request.success(), &pb::RequestOp::has_request_delete_range) &&
      std::ranges::any_of(request.success(), &pb::RequestOp::has_request_put);
  if (request.compare().empty() && std::ranges::all_of(request.success(), is_plain) &&
      !puts_and_deletes) {
    return std::nullopt;
  }
  std::optional<SingleWrite> write = WithBranches(request, keyspace, image);
  if (!write) return std::nullopt;
  if (DeletesWhatItPuts(write->command)) {
    SpareLaterPuts(*write);
    if (DeletesWhatItPuts(write->command)) return std::nullopt;
  }
  if (AllowsBranches(image, write->command)) return write;
  // Keys of other shards can be read afterwards.
  write->command.reads.clear();
  if (AllowsBranches(image, write->command)) return write;
  return std::nullopt;
}

std::optional<SingleWrite> AsDelegatedWrite(const pb::TxnRequest& request, const Keyspace& keyspace,
                                            const DirectoryImage& image) {
  std::optional<SingleWrite> write = WithBranches(request, keyspace, image);
  if (!write || !kv::ValidateCommand(write->command).ok() ||
      DeletesWhatItPuts(write->command, write->guards.get(), /*delegated=*/true)) {
    return std::nullopt;
  }
  write->guards = ForDelegation(write->guards.get());
  return write;
}

std::optional<SingleWrite> AsSingleWrite(const pb::TxnRequest& request, const Keyspace& keyspace) {
  SingleWrite write{.command = {.keyspace = keyspace.id}};
  for (const pb::RequestOp& op : request.success()) {
    if (!AddOperation(op, write)) return std::nullopt;
  }
  std::vector<kv::WriteOp>& ops = write.command.ops;
  for (const pb::Compare& compare : request.compare()) {
    const auto op = std::ranges::find(ops, std::string_view(compare.key()), &kv::WriteOp::key);
    const bool fits = compare.range_end().empty() && op != ops.end() &&
                      op->kind != kv::WriteKind::kDeleteRange &&
                      op->condition == kv::ConditionKind::kNone;
    if (!fits || !SetCondition(compare, keyspace.revisions, *op)) return std::nullopt;
  }
  // Across shards it runs like a delegated one.
  if (ops.empty() || DeletesWhatItPuts(write.command) ||
      DeletesWhatItPuts(write.command, write.guards.get(), /*delegated=*/true))
    return std::nullopt;
  return write;
}

}  // namespace flotilla::etcd
