#include "shard/txn/attachments.h"

#include <algorithm>
#include <optional>
#include <tuple>
#include <utility>

#include "base/planted.h"
#include "base/task_status.h"
#include "shard/txn/retained_leases.h"
#include "shard/wire/lease_rows.h"

namespace flotilla {

Task<StatusOr<std::vector<Attachment>>> AttachmentReader::Read(std::string start, std::string end,
                                                               std::size_t limit) const {
  std::vector<Attachment> attachments;
  RetainedRows retained(client_, deadline_);
  kv::ScanRequest request{
      .keyspace = leases_,
      .start = std::move(start),
      .end = std::move(end),
      .as_of = as_of_,
      .limit = static_cast<std::uint32_t>(std::clamp<std::size_t>(limit, 1, kv::kScanRowsDefault)),
      .keys_only = true};
  for (PagedScan scan(client_, std::move(request), deadline_, reader_); scan.more();) {
    StatusOr<std::vector<kv::ScanRow>> rows = co_await scan.Next();
    if (!rows.ok()) co_return rows.status();
    for (kv::ScanRow& row : *rows) {
      if (attachments.size() == limit) co_return attachments;
      std::optional<LeasedKey> target = ParseAttachmentKey(row.key);
      if (!target) co_return Error(Reason::kDataDamaged, "an attachment of a lease is malformed");
      CO_ASSIGN_OR_RETURN(const bool left, co_await retained.Leaves(target->keyspace));
      if (left) continue;
      attachments.push_back(
          {.row = std::move(row.key), .version = row.version, .target = *std::move(target)});
    }
    if (attachments.size() == limit) break;
  }
  co_return attachments;
}

Task<Status> AttachmentReader::FindStale(LeaseId lease,
                                         std::vector<Attachment>* attachments) const {
  std::ranges::sort(*attachments, [](const Attachment& a, const Attachment& b) {
    return std::tie(a.target.keyspace, a.target.key) < std::tie(b.target.keyspace, b.target.key);
  });
  std::size_t at_once = kv::kScanRowsDefault;
  for (auto next = attachments->begin(); next != attachments->end();) {
    BatchGetCall get{
        .keyspace = next->target.keyspace, .keys = {}, .as_of = as_of_, .reader = reader_};
    for (auto one = next; one != attachments->end() && one->target.keyspace == get.keyspace &&
                          get.keys.size() < at_once;
         ++one) {
      get.keys.push_back(one->target.key);
    }
    const std::size_t count = get.keys.size();
    GatewayCall call = std::move(get);
    const GatewayAnswer answer = co_await client_->Call(std::move(call), deadline_);
    const Reason reason = ReasonOf(answer.status);
    if (reason == Reason::kBatchTooLarge && count > 1) {
      at_once = count / 2;
      continue;
    }
    if (!answer.status.ok() && reason != Reason::kKeyspaceNotFound) co_return answer.status;
    if (!answer.status.ok() && RetainedRows(client_, deadline_).MayLeave(next->target.keyspace)) {
      co_return Error(Reason::kNotReady,
                      "a keyspace with keys of the lease was dropped: try again");
    }
    const auto* const results = std::get_if<std::vector<kv::GetResult>>(&answer.result);
    for (std::size_t i = 0; i < count; ++i, ++next) {
      if (results == nullptr || !(*results)[i].found) continue;
      const kv::GetResult& key = (*results)[i];
      const bool attached = key.version == next->version || key.metadata.lease == lease.value();
      if (attached || Planted(Plant::kLeaseDeletesDetached)) next->key_version = key.version;
    }
  }
  for (std::size_t i = 1; i < attachments->size(); ++i) {
    Attachment& before = (*attachments)[i - 1];
    Attachment& one = (*attachments)[i];
    if (before.target.keyspace != one.target.keyspace || before.target.key != one.target.key)
      continue;
    one.key_version = std::max(one.key_version, std::exchange(before.key_version, {}));
  }
  co_return absl::OkStatus();
}

}  // namespace flotilla
