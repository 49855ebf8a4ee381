#include "shard/txn/retained_leases.h"

#include <set>
#include <utility>
#include <vector>

#include "base/task_status.h"
#include "kv/format/command.h"
#include "kv/format/key_codec.h"
#include "shard/wire/lease_rows.h"

namespace flotilla {
namespace {

constexpr Duration kEndingAgainTimeout = std::chrono::seconds(30);
constexpr std::size_t kEndedAgainAtOnce = 256;

bool IsRowAbout(const std::string& row, LeaseId lease, kv::KeyspaceId keyspace) {
  if (row < kLeaseRowsStart) {
    const std::optional<LeasedKey> target = ParseAttachmentKey(row);
    return target && target->keyspace == keyspace;
  }
  if (!row.starts_with(LeaseSpansStart(lease))) return false;
  const std::optional<LeaseSpan> span = ParseLeaseSpanKey(row);
  return span && kv::KeyspaceOf(span->start) == keyspace;
}

Task<Status> EndAgain(const LocalClient* client, kv::KeyspaceId leases, LeaseId lease) {
  GatewayCall call = WriteCall{EncodeEndingAgain(leases, lease)};
  const GatewayAnswer answer =
      co_await client->Call(std::move(call), client->Now() + kEndingAgainTimeout);
  co_return ReasonOf(answer.status) == Reason::kConditionFailed ? Status() : answer.status;
}

}  // namespace

bool RetainedRows::MayLeave(kv::KeyspaceId keyspace) const {
  const std::shared_ptr<const DirectoryImage> image = client_->image();
  const KeyspaceDescriptor* const found = image->Find(keyspace);
  return found != nullptr && found->purge_at;
}

Task<StatusOr<bool>> RetainedRows::Leaves(kv::KeyspaceId keyspace) {
  if (!MayLeave(keyspace)) co_return false;
  if (!std::exchange(refreshed_, true))
    CO_RETURN_IF_ERROR(co_await client_->RefreshDirectory(deadline_));
  co_return MayLeave(keyspace);
}

Bytes EncodeEndingAgain(kv::KeyspaceId leases, LeaseId lease) {
  return Bytes(kv::EncodeCommand({.keyspace = leases,
                                  .ops = {{.kind = kv::WriteKind::kDelete,
                                           .key = LeaseRowKey(lease, LeaseRow::kState),
                                           .condition = kv::ConditionKind::kAbsent},
                                          {.key = LeaseRowKey(lease, LeaseRow::kEnding)}}}));
}

Task<Status> EndLeasesAgain(const LocalClient* client, kv::KeyspaceId keyspace) {
  const std::shared_ptr<const DirectoryImage> image = client->image();
  const KeyspaceDescriptor* const leases = image->FindKeyspace(kLeaseKeyspaceName);
  if (leases == nullptr) co_return absl::OkStatus();
  std::set<LeaseId> ended;
  kv::ScanRequest request{.keyspace = leases->id, .keys_only = true};
  for (PagedScan scan(client, std::move(request), client->Now() + kEndingAgainTimeout);
       scan.more();) {
    CO_ASSIGN_OR_RETURN(const std::vector<kv::ScanRow> rows, co_await scan.Next());
    for (const kv::ScanRow& row : rows) {
      if (row.key.size() <= sizeof(LeaseId)) continue;
      const LeaseId lease(LoadOrdered64(&row.key[1]));
      if (IsRowAbout(row.key, lease, keyspace)) ended.insert(lease);
      // It sorts after the lease's attachments and spans.
      if (row.key == LeaseRowKey(lease, LeaseRow::kState)) ended.erase(lease);
    }
  }
  std::vector<Task<Status>> writes;
  writes.reserve(ended.size());
  for (const LeaseId lease : ended) writes.push_back(EndAgain(client, leases->id, lease));
  Status written = co_await RunConcurrently(std::move(writes), kEndedAgainAtOnce);
  co_return written;
}

}  // namespace flotilla
