#include "shard/txn/lease_accounts.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/task_status.h"
#include "kv/format/command.h"
#include "shard/wire/lease_rows.h"

namespace flotilla {
namespace {

constexpr Duration kAccountEndTimeout = std::chrono::seconds(10);
constexpr std::size_t kAccountLeasesEndedAtOnce = 256;

Bytes EncodeEndOf(kv::KeyspaceId leases, std::uint64_t account, LeaseId lease) {
  constexpr auto kDelete = kv::WriteKind::kDelete;
  const LeaseKeys keys(lease, account);
  return Bytes(kv::EncodeCommand(
      {.keyspace = leases,
       .ops = {{.kind = kDelete, .key = keys.account, .condition = kv::ConditionKind::kExists},
               {.kind = kDelete, .key = keys.state},
               {.kind = kDelete, .key = keys.renewal},
               {.key = keys.ending}}}));
}

}  // namespace

Task<StatusOr<std::uint64_t>> CountLeasesOfAccount(const LocalClient* client, kv::KeyspaceId leases,
                                                   std::uint64_t account, MonoTime deadline) {
  kv::AggregateRequest request{.keyspace = leases,
                               .start = LeaseAccountKey(account, LeaseId()),
                               .end = LeaseAccountEnd(account)};
  for (std::uint64_t count = 0;;) {
    GatewayCall call = AggregateCall{.request = request};
    const GatewayAnswer answer = co_await client->Call(std::move(call), deadline);
    CO_RETURN_IF_ERROR(answer.status);
    const auto& page = std::get<kv::AggregatePage>(answer.result);
    count += page.keys;
    if (!page.more) co_return count;
    request.resume = page.resume;
  }
}

Task<StatusOr<std::vector<LeaseId>>> ListLeasesOfAccount(const LocalClient* client,
                                                         kv::KeyspaceId leases,
                                                         std::uint64_t account, LeaseId after,
                                                         std::size_t limit, MonoTime deadline) {
  std::vector<LeaseId> ids;
  if (after == LeaseId(UINT64_MAX)) co_return ids;
  kv::ScanRequest request{
      .keyspace = leases,
      .start = LeaseAccountKey(account, after) + '\0',
      .end = LeaseAccountEnd(account),
      .limit = static_cast<std::uint32_t>(std::min<std::size_t>(limit, kv::kScanRowsDefault)),
      .keys_only = true};
  for (PagedScan scan(client, std::move(request), deadline); scan.more() && ids.size() < limit;) {
    CO_ASSIGN_OR_RETURN(const std::vector<kv::ScanRow> rows, co_await scan.Next());
    for (const kv::ScanRow& row : rows) ids.push_back(LeaseInAccountKey(row.key));
  }
  ids.resize(std::min(ids.size(), limit));
  co_return ids;
}

Task<Status> EndLeasesOfAccount(const LocalClient* client, std::uint64_t account) {
  const std::shared_ptr<const DirectoryImage> image = client->image();
  const KeyspaceDescriptor* const leases = image->FindKeyspace(kLeaseKeyspaceName);
  for (LeaseId after; leases != nullptr;) {
    const MonoTime deadline = client->Now() + kAccountEndTimeout;
    CO_ASSIGN_OR_RETURN(const std::vector<LeaseId> ids,
                        co_await ListLeasesOfAccount(client, leases->id, account, after,
                                                     kAccountLeasesEndedAtOnce, deadline));
    if (ids.empty()) break;
    after = ids.back();
    std::vector<GatewayCall> calls;
    calls.reserve(ids.size());
    for (const LeaseId id : ids)
      calls.emplace_back(WriteCall{EncodeEndOf(leases->id, account, id)});
    const std::vector<GatewayAnswer> answers = co_await client->CallAll(std::move(calls), deadline);
    for (const GatewayAnswer& answer : answers) {
      if (ReasonOf(answer.status) != Reason::kConditionFailed) CO_RETURN_IF_ERROR(answer.status);
    }
  }
  co_return absl::OkStatus();
}

}  // namespace flotilla
