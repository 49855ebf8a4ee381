#include "server/etcd/api/requests.h"

#include <fmt/format.h>

#include <algorithm>
#include <compare>
#include <set>
#include <utility>
#include <vector>

#include "kv/types/limits.h"
#include "server/etcd/api/errors.h"

namespace flotilla::etcd {
namespace {

using Operations = google::protobuf::RepeatedPtrField<pb::RequestOp>;

Status CheckKeys(std::string_view key, std::string_view range_end = {}) {
  return key.empty() ? ErrorOf(Failure::kEmptyKey) : CheckKeySizes(key, range_end);
}

Status CheckPut(const pb::PutRequest& put) {
  RETURN_IF_ERROR(CheckKeys(put.key()));
  if (put.ignore_value() && !put.value().empty()) return ErrorOf(Failure::kValueProvided);
  if (put.ignore_lease() && put.lease() != 0) return ErrorOf(Failure::kLeaseProvided);
  return absl::OkStatus();
}

Status CheckShape(const pb::TxnRequest& txn, int room);

Status CheckOperation(const pb::RequestOp& op, int room) {
  if (op.has_request_range()) return Validate(op.request_range());
  if (op.has_request_put()) return CheckPut(op.request_put());
  if (op.has_request_txn()) return CheckShape(op.request_txn(), room);
  if (!op.has_request_delete_range()) return ErrorOf(Failure::kKeyNotFound);
  return CheckKeys(op.request_delete_range().key(), op.request_delete_range().range_end());
}

// A nested transaction has the room that the longest list of its parent leaves.
Status CheckShape(const pb::TxnRequest& txn, int room) {
  room -= std::max({txn.compare_size(), txn.success_size(), txn.failure_size()});
  if (room < 0) return ErrorOf(Failure::kTooManyOperations);
  for (const pb::Compare& one : txn.compare())
    RETURN_IF_ERROR(CheckKeys(one.key(), one.range_end()));
  for (const Operations* branch : {&txn.success(), &txn.failure()}) {
    for (const pb::RequestOp& op : *branch) RETURN_IF_ERROR(CheckOperation(op, room));
  }
  return absl::OkStatus();
}

// What a branch may write, whichever way its nested transactions go.
struct Footprint {
  std::set<std::string_view> puts;
  std::vector<Span> deletes;

  bool DeletesAnyOf(const std::set<std::string_view>& keys) const {
    return std::ranges::any_of(deletes, [&](const Span& span) {
      const auto first = keys.lower_bound(span.start);
      return first != keys.end() && span.Contains(*first);
    });
  }
  void Add(Footprint other) {
    puts.merge(other.puts);
    std::ranges::move(other.deletes, std::back_inserter(deletes));
  }
};

// A key may be put only once, and not be deleted as well. etcd overlooks deletions without an end,
// and those of a later nested transaction, so these are accepted.
StatusOr<Footprint> FootprintOf(const Operations& branch) {
  Footprint all;
  std::set<std::string_view> own_puts;
  bool repeats = false;
  for (const pb::RequestOp& op : branch) {
    if (op.has_request_put()) repeats |= !own_puts.insert(op.request_put().key()).second;
    if (!op.has_request_delete_range()) continue;
    Span span = Span::Of(op.request_delete_range());
    if (!span.end.empty()) all.deletes.push_back(std::move(span));
  }
  const auto add = [&](Footprint more) {
    const std::size_t puts = all.puts.size() + more.puts.size();
    repeats |= all.DeletesAnyOf(more.puts);
    all.Add(std::move(more));
    repeats |= all.puts.size() != puts;
  };
  for (const pb::RequestOp& op : branch) {
    if (!op.has_request_txn()) continue;
    ASSIGN_OR_RETURN(Footprint either, FootprintOf(op.request_txn().success()));
    ASSIGN_OR_RETURN(Footprint other, FootprintOf(op.request_txn().failure()));
    either.Add(std::move(other));
    add(std::move(either));
  }
  add({.puts = std::move(own_puts), .deletes = {}});
  if (repeats) return ErrorOf(Failure::kDuplicateKey);
  return all;
}

Status AuthorizeOperation(const pb::RequestOp& op, const auth::Permit& permit,
                          std::string_view keyspace) {
  if (op.has_request_txn()) return Authorize(op.request_txn(), permit, keyspace);
  const Span span = op.has_request_put()     ? Span::OfKey(op.request_put().key())
                    : op.has_request_range() ? Span::Of(op.request_range())
                                             : Span::Of(op.request_delete_range());
  if (op.has_request_range() || op.request_put().prev_kv() || op.request_delete_range().prev_kv()) {
    RETURN_IF_ERROR(permit.CheckRange(auth::Permission::kRead, keyspace, span.start, span.end));
  }
  if (op.has_request_range()) return absl::OkStatus();
  return permit.CheckRange(auth::Permission::kWrite, keyspace, span.start, span.end);
}

std::strong_ordering OrderOf(const pb::Compare& compare, const mvccpb::KeyValue& found) {
  switch (compare.target()) {
    case pb::Compare::VERSION:
      return found.version() <=> compare.version();
    case pb::Compare::CREATE:
      return found.create_revision() <=> compare.create_revision();
    case pb::Compare::MOD:
      return found.mod_revision() <=> compare.mod_revision();
    case pb::Compare::VALUE:
      return found.value() <=> compare.value();
    case pb::Compare::LEASE:
      return found.lease() <=> compare.lease();
    default:
      return std::strong_ordering::equal;
  }
}

}  // namespace

Status CheckKeySizes(std::string_view key, std::string_view range_end) {
  // The bound that follows the longest key is one byte longer.
  const std::size_t room = kv::kKeyBytesMax + (range_end.empty() ? 0 : 1);
  if (key.size() <= room && range_end.size() <= room) return absl::OkStatus();
  return Error(Reason::kKeyTooLarge,
               fmt::format("a key has {} bytes; the limit is {}",
                           std::max(key.size(), range_end.size()), kv::kKeyBytesMax));
}

Status Validate(const pb::RangeRequest& request) {
  RETURN_IF_ERROR(CheckKeys(request.key(), request.range_end()));
  const bool known = pb::RangeRequest::SortOrder_IsValid(request.sort_order()) &&
                     pb::RangeRequest::SortTarget_IsValid(request.sort_target());
  return known ? Status() : ErrorOf(Failure::kInvalidSort);
}

Status Validate(const pb::TxnRequest& request, const RequestLimits& limits) {
  RETURN_IF_ERROR(CheckShape(request, limits.txn_operations));
  for (const Operations* branch : {&request.success(), &request.failure()}) {
    if (branch->empty() || (branch->size() == 1 && !branch->Get(0).has_request_txn())) continue;
    RETURN_IF_ERROR(FootprintOf(*branch).status());
  }
  const bool fits = request.ByteSizeLong() <= limits.write_bytes || !MayWrite(request);
  return fits ? Status() : ErrorOf(Failure::kRequestTooLarge);
}

Status Authorize(const pb::TxnRequest& request, const auth::Permit& permit,
                 std::string_view keyspace) {
  if (!permit.enforced()) return absl::OkStatus();
  for (const pb::Compare& compare : request.compare()) {
    const Span span = Span::Of(compare);
    RETURN_IF_ERROR(permit.CheckRange(auth::Permission::kRead, keyspace, span.start, span.end));
  }
  for (const Operations* branch : {&request.success(), &request.failure()}) {
    for (const pb::RequestOp& op : *branch)
      RETURN_IF_ERROR(AuthorizeOperation(op, permit, keyspace));
  }
  return absl::OkStatus();
}

bool MayWrite(const pb::TxnRequest& request) {
  const auto writes = [](const pb::RequestOp& op) {
    return op.has_request_txn() ? MayWrite(op.request_txn()) : !op.has_request_range();
  };
  return std::ranges::any_of(request.success(), writes) ||
         std::ranges::any_of(request.failure(), writes);
}

bool MayPut(const pb::TxnRequest& request) {
  const auto puts = [](const pb::RequestOp& op) {
    return op.has_request_txn() ? MayPut(op.request_txn()) : op.has_request_put();
  };
  return std::ranges::any_of(request.success(), puts) ||
         std::ranges::any_of(request.failure(), puts);
}

bool ReturnsFewKeys(const pb::RangeRequest& request) {
  constexpr std::int64_t kFewKeysMax = 16;
  return request.range_end().empty() || request.count_only() ||
         (request.limit() > 0 && request.limit() <= kFewKeysMax);
}

void ToKeyValue(kv::ScanRow&& row, const Keyspace& keyspace, mvccpb::KeyValue& out) {
  const Revisions& revisions = keyspace.revisions;
  out.set_create_revision(revisions.Of(row.metadata.CreatedOr(row.version)));
  out.set_mod_revision(revisions.Of(row.version));
  out.set_version(static_cast<std::int64_t>(row.metadata.updates + 1));
  out.set_lease(keyspace.leases.FromStored(LeaseId(row.metadata.lease)));
  out.set_key(std::move(row.key));
  out.set_value(std::move(row.value));
}

bool Holds(const pb::Compare& compare, const mvccpb::KeyValue& found) {
  if (found.key().empty() && compare.target() == pb::Compare::VALUE) return false;
  const std::strong_ordering order = OrderOf(compare, found);
  switch (compare.result()) {
    case pb::Compare::EQUAL:
      return std::is_eq(order);
    case pb::Compare::NOT_EQUAL:
      return std::is_neq(order);
    case pb::Compare::GREATER:
      return std::is_gt(order);
    case pb::Compare::LESS:
      return std::is_lt(order);
    default:
      return true;
  }
}

}  // namespace flotilla::etcd
