#include "node/lease/bulk_deletion.h"

#include <algorithm>
#include <map>
#include <string_view>
#include <utility>

#include "base/task_status.h"
#include "kv/format/command.h"

namespace flotilla {
namespace {

// Other writes of the shard wait while one of these is applied.
constexpr std::ptrdiff_t kDeletionsPerWrite = 2'000;

kv::WriteOp DeletionIfUnchanged(std::string_view key, Timestamp version) {
  return {.kind = kv::WriteKind::kDelete,
          .key = key,
          .condition = kv::ConditionKind::kVersionIs,
          .condition_version = version};
}

Task<Status> WriteInParts(const LocalClient* client, kv::KeyspaceId keyspace,
                          const std::vector<kv::WriteOp>* ops, MonoTime deadline) {
  for (auto next = ops->begin(); next != ops->end();) {
    const auto first = next;
    next += std::min(kDeletionsPerWrite, ops->end() - first);
    GatewayCall call = WriteCall{
        .command = Bytes(kv::EncodeCommand({.keyspace = keyspace, .ops = {first, next}}))};
    const GatewayAnswer answer = co_await client->Call(std::move(call), deadline);
    CO_RETURN_IF_ERROR(answer.status);
  }
  co_return absl::OkStatus();
}

}  // namespace

Task<Status> DeleteInBulk(const LocalClient* client, kv::KeyspaceId leases,
                          std::vector<Attachment> attachments, MonoTime deadline) {
  std::map<kv::KeyspaceId, std::vector<kv::WriteOp>> keys;
  std::vector<kv::WriteOp> rows;
  for (const Attachment& one : attachments) {
    if (!one.row.empty()) rows.push_back(DeletionIfUnchanged(one.row, one.version));
    if (one.stale()) continue;
    keys[one.target.keyspace].push_back(DeletionIfUnchanged(one.target.key, one.key_version));
  }
  for (const auto& [keyspace, ops] : keys) {
    CO_RETURN_IF_ERROR(co_await WriteInParts(client, keyspace, &ops, deadline));
  }
  std::ranges::sort(rows, {}, &kv::WriteOp::key);
  Status deleted = co_await WriteInParts(client, leases, &rows, deadline);
  co_return deleted;
}

}  // namespace flotilla
