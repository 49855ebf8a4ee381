#include "server/etcd/api/single_write.h"

#include <algorithm>
#include <map>
#include <span>
#include <utility>

#include "server/etcd/api/requests.h"
#include "shard/directory/locate.h"

namespace flotilla::etcd {
namespace {

// These functions return false if a command cannot express their argument.

bool AddOperation(const pb::RequestOp& op, const Keyspace& keyspace, SingleWrite& write) {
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
      write.guards->leases.push_back(keyspace.leases.ToStored(put.lease()));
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

bool AddComparison(const pb::Compare& compare, const Keyspace& keyspace, kv::Predicate& predicate) {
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
  const auto timestamp_of = [&revisions = keyspace.revisions](std::int64_t revision) {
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
      // A tenant's stored ids have its ids' signs, but not their order.
      if (keyspace.leases && compare.lease() != 0 && compare.result() != Compare::EQUAL &&
          compare.result() != Compare::NOT_EQUAL) {
        return false;
      }
      return set(kLease,
                 static_cast<std::int64_t>(keyspace.leases.ToStored(compare.lease()).value()));
    default:
      return false;
  }
}

bool AddTransaction(const pb::TxnRequest& txn, kv::Branch parent, const Keyspace& keyspace,
                    SingleWrite& write) {
  kv::CommandView& command = write.command;
  const std::size_t number = command.predicates.size();
  if (number == kv::kPredicatesMax) return false;
  write.predicates.push_back(&txn);
  command.predicates.push_back({.branch = parent});
  for (const pb::Compare& compare : txn.compare()) {
    if (!AddComparison(compare, keyspace, command.predicates.back())) return false;
  }
  for (const bool passed : {true, false}) {
    const auto& list = passed ? txn.success() : txn.failure();
    const kv::Branch branch(number, passed);
    for (const pb::RequestOp& op : list) {
      if (op.has_request_txn()) {
        if (!AddTransaction(op.request_txn(), branch, keyspace, write)) return false;
        continue;
      }
      if (!AddOperation(op, keyspace, write)) return false;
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

bool Removes(const kv::WriteOp& removal, const kv::WriteOp& put) {
  if (put.kind != kv::WriteKind::kPut) return false;
  if (removal.kind == kv::WriteKind::kDelete) return put.key == removal.key;
  return put.key >= removal.key && (removal.end.empty() || put.key < removal.end);
}

// Whether one evaluation can apply a deletion and a put of the same key for which `matters` holds.
// etcd allows that with a deletion that has no end or is nested. `matters` gets their indexes.
template <class Matters>
bool DeletesWhatItPuts(const kv::CommandView& command, Matters matters) {
  const std::vector<kv::WriteOp>& ops = command.ops;
  for (std::size_t removal = 0; removal < ops.size(); ++removal) {
    if (ops[removal].kind == kv::WriteKind::kPut) continue;
    for (std::size_t put = 0; put < ops.size(); ++put) {
      if (Removes(ops[removal], ops[put]) && matters(removal, put) &&
          AreCompatible(command, ops[put].branch, ops[removal].branch)) {
        return true;
      }
    }
  }
  return false;
}

// Only the net effect is to be stored, and one entry does that unless this is true.
bool PutsAfterDeleting(const SingleWrite& write) {
  return DeletesWhatItPuts(write.command, std::less());
}

// Such a put fails, because its key is gone.
bool KeepsWhatItDeleted(const SingleWrite& write) {
  return DeletesWhatItPuts(write.command, [&](std::size_t removal, std::size_t put) {
    const kv::WriteOp& op = write.command.ops[put];
    return removal < put && (op.keeps_value || op.keeps_lease);
  });
}

// A delegate sees only the net effect, and so would not notice that the lease is missing.
bool DeletesLeasedPut(const SingleWrite& write) {
  return write.guards != nullptr &&
         DeletesWhatItPuts(write.command, [&](std::size_t removal, std::size_t put) {
           return put < removal && write.guards->LeaseOf(put);
         });
}

// Adds the deletion for the evaluations that take none of the branches `puts`. It copies their
// predicates into its own branch, which works because all compare the state before the command.
// `taken` has the original branches that its branch implies.
void DeleteUnlessPut(kv::WriteOp removal, const std::vector<kv::Branch>& puts,
                     std::set<std::size_t>& taken, kv::CommandView& command,
                     std::vector<kv::WriteOp>& ops) {
  if (puts.empty()) return ops.push_back(removal);
  kv::Branch open;
  for (kv::Branch at = puts.front(); !taken.contains(at.code());
       at = command.predicates[PredicateOf(at)].branch) {
    open = at;
  }
  const std::size_t copy = command.predicates.size();
  if (open == kv::Branch() || copy > kv::kPredicatesMax) return;
  command.predicates.push_back(command.predicates[PredicateOf(open)]);
  command.predicates.back().branch = removal.branch;
  for (const bool passed : {true, false}) {
    const kv::Branch original(PredicateOf(open), passed);
    std::vector<kv::Branch> possible = puts;
    std::erase_if(possible, [&](kv::Branch put) { return !AreCompatible(command, put, original); });
    removal.branch = kv::Branch(copy, passed);
    taken.insert(original.code());
    DeleteUnlessPut(removal, possible, taken, command, ops);
    taken.erase(original.code());
  }
}

// The keys of that operation that it deletes and that may be put after it, with those branches.
std::map<std::string_view, std::vector<kv::Branch>> PutsAfter(const kv::CommandView& command,
                                                              std::size_t index) {
  std::map<std::string_view, std::vector<kv::Branch>> puts;
  const kv::WriteOp& removal = command.ops[index];
  if (removal.kind == kv::WriteKind::kPut) return puts;
  for (const kv::WriteOp& put : std::span(command.ops).subspan(index + 1)) {
    if (Removes(removal, put) && AreCompatible(command, put.branch, removal.branch)) {
      puts[put.key].push_back(put.branch);
    }
  }
  return puts;
}

// Divides the deletions around those keys, which gives the net effect. Returns false if the command
// would grow too much.
bool SpareLaterPuts(SingleWrite& write, std::size_t predicates_max) {
  constexpr std::size_t kSparedKeysMax = 1024;
  kv::CommandView& command = write.command;
  write.spared = std::make_shared<std::deque<std::string>>();
  std::vector<kv::WriteOp> ops;
  std::vector<LeaseId> leases;
  for (std::size_t i = 0; i < command.ops.size(); ++i) {
    kv::WriteOp rest = command.ops[i];
    const auto later = PutsAfter(command, i);
    for (const auto& [key, puts] : later) {
      if (rest.key < key) ops.emplace_back(rest).end = key;
      rest.key = write.spared->emplace_back(std::string(key) + '\0');
      std::set<std::size_t> taken{kv::Branch().code()};
      for (kv::Branch at = rest.branch; taken.insert(at.code()).second;) {
        at = command.predicates[PredicateOf(at)].branch;
      }
      DeleteUnlessPut({.kind = kv::WriteKind::kDelete, .key = key, .branch = rest.branch}, puts,
                      taken, command, ops);
      if (write.spared->size() > kSparedKeysMax || command.predicates.size() > predicates_max)
        return false;
    }
    if (later.empty() ||
        (rest.kind == kv::WriteKind::kDeleteRange && (rest.end.empty() || rest.key < rest.end))) {
      ops.push_back(rest);
    }
    leases.resize(ops.size(), write.guards != nullptr ? write.guards->LeaseOf(i) : LeaseId());
  }
  command.ops = std::move(ops);
  if (write.guards != nullptr) write.guards->leases = std::move(leases);
  return true;
}

std::optional<SingleWrite> WithBranches(const pb::TxnRequest& request, const Keyspace& keyspace,
                                        const DirectoryImage& image) {
  SingleWrite write{.command = {.keyspace = keyspace.id}};
  if (!AddTransaction(request, kv::Branch(), keyspace, write) || write.command.ops.empty()) {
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
  if (PutsAfterDeleting(*write)) {
    const bool many = image.cluster_version() >= kManyPredicatesVersion;
    if (KeepsWhatItDeleted(*write) ||
        !SpareLaterPuts(*write, many ? kv::kPredicatesMax : kv::kReportedPredicatesMax)) {
      return std::nullopt;
    }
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
  if (!write || !kv::ValidateCommand(write->command).ok() || KeepsWhatItDeleted(*write) ||
      DeletesLeasedPut(*write)) {
    return std::nullopt;
  }
  write->guards = ForDelegation(write->guards.get());
  return write;
}

std::optional<SingleWrite> AsSingleWrite(const pb::TxnRequest& request, const Keyspace& keyspace) {
  SingleWrite write{.command = {.keyspace = keyspace.id}};
  for (const pb::RequestOp& op : request.success()) {
    if (!AddOperation(op, keyspace, write)) return std::nullopt;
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
  if (ops.empty() || PutsAfterDeleting(write) || DeletesLeasedPut(write)) return std::nullopt;
  return write;
}

}  // namespace flotilla::etcd
