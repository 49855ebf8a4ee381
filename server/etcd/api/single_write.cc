#include "server/etcd/api/single_write.h"

#include <algorithm>

#include "kv/format/key_codec.h"
#include "server/etcd/api/requests.h"

namespace flotilla::etcd {
namespace {

// Both functions return false if a command cannot express their argument.

bool AddOperation(const pb::RequestOp& op, bool alone, SingleWrite& write) {
  std::vector<kv::WriteOp>& ops = write.command.ops;
  if (op.has_request_range()) return op.request_range().revision() == 0;
  if (op.has_request_txn()) return false;
  if (op.has_request_put()) {
    const pb::PutRequest& put = op.request_put();
    if (put.lease() != 0) {
      if (write.guards == nullptr) write.guards = std::make_shared<WriteGuards>();
      write.guards->leases.resize(ops.size());
      write.guards->leases.emplace_back(static_cast<std::uint64_t>(put.lease()));
    }
    ops.push_back({.key = put.key(), .value = put.value()});
    return !put.ignore_value() && !put.ignore_lease();
  }
  const pb::DeleteRangeRequest& removal = op.request_delete_range();
  const Span span = Span::Of(removal);
  kv::WriteOp& added = ops.emplace_back();
  added.key = removal.key();
  added.kind = span.is_key() ? kv::WriteKind::kDelete : kv::WriteKind::kDeleteRange;
  if (!span.is_key() && !span.end.empty()) added.end = removal.range_end();
  // A range without an end may contain a key that is also put.
  return !span.empty() && (alone || !span.end.empty());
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

// A write with a lease or over several shards is an optimistic transaction. Other writers can make
// it retry for ever, unless it reads nothing, or their writes make its conditions fail.
bool MayStarve(const SingleWrite& write, const DirectoryImage& image) {
  using enum kv::ConditionKind;
  const std::vector<kv::WriteOp>& ops = write.command.ops;
  const auto retries = [](const kv::WriteOp& op) {
    return op.condition == kNone ? op.kind != kv::WriteKind::kPut
                                 : op.condition == kExists || op.condition == kValueIs;
  };
  if (std::ranges::none_of(ops, retries)) return false;
  const kv::KeyspaceId keyspace = write.command.keyspace;
  const ShardDescriptor* const first = image.Locate(kv::EncodeKey(keyspace, ops.front().key));
  return write.guards != nullptr || std::ranges::any_of(ops, [&](const kv::WriteOp& op) {
           return image.Locate(kv::EncodeKey(keyspace, op.key)) != first ||
                  (op.kind == kv::WriteKind::kDeleteRange &&
                   image.LocateBelow(kv::RangeEnd(keyspace, op.end)) != first);
         });
}

}  // namespace

std::optional<SingleWrite> AsSingleWrite(const pb::TxnRequest& request, const Keyspace& keyspace,
                                         const DirectoryImage& image) {
  SingleWrite write{.command = {.keyspace = keyspace.id}};
  for (const pb::RequestOp& op : request.success()) {
    if (!AddOperation(op, request.success_size() == 1, write)) return std::nullopt;
  }
  std::vector<kv::WriteOp>& ops = write.command.ops;
  for (const pb::Compare& compare : request.compare()) {
    const auto op = std::ranges::find(ops, std::string_view(compare.key()), &kv::WriteOp::key);
    const bool fits = compare.range_end().empty() && op != ops.end() &&
                      op->kind != kv::WriteKind::kDeleteRange &&
                      op->condition == kv::ConditionKind::kNone;
    if (!fits || !SetCondition(compare, keyspace.revisions, *op)) return std::nullopt;
  }
  if (ops.empty() || MayStarve(write, image)) return std::nullopt;
  return write;
}

}  // namespace flotilla::etcd
