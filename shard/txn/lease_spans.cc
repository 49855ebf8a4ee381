#include "shard/txn/lease_spans.h"

#include <algorithm>
#include <chrono>
#include <memory>
#include <optional>
#include <utility>

#include "base/planted.h"
#include "base/task_status.h"
#include "base/timestamp.h"
#include "kv/format/key_codec.h"
#include "kv/format/txn_command.h"
#include "shard/request/answers.h"
#include "shard/txn/calls.h"
#include "shard/txn/retained_leases.h"

namespace flotilla {
namespace {

constexpr Duration kSealRetryPause = std::chrono::milliseconds(20);

Task<Status> SealOrOutwait(const LocalClient* client, kv::KeyspaceId leases, LeaseId lease,
                           Timestamp ended, MonoTime deadline) {
  const std::uint64_t last_valid_ms = MillisecondsOf(ended) + kv::kRegistrationValidMs;
  while (client->Now() < deadline) {
    const StatusOr<Timestamp> now = co_await client->FreshTimestamp(deadline);
    if (!now.ok() || MillisecondsOf(*now) > last_valid_ms) co_return now.status();
    const std::chrono::milliseconds left(last_valid_ms - MillisecondsOf(*now));
    LeaseSpans spans(client, lease, std::min(deadline, client->Now() + left));
    Status sealed = co_await spans.Load(leases);
    if (sealed.ok()) sealed = co_await spans.Seal(ended);
    if (sealed.ok()) co_return sealed;
    const bool go_on = co_await SleepFor(kSealRetryPause);
    if (!go_on) co_return StoppingError();
  }
  co_return GivenUp(/*in_flight_write=*/false, "a shard of a lease that is ending did not respond");
}

}  // namespace

Task<Status> LeaseSpans::Load(kv::KeyspaceId leases) {
  std::vector<LeaseSpan> spans;
  RetainedRows retained(client_, deadline_);
  kv::ScanRequest request{
      .keyspace = leases, .start = LeaseSpansStart(lease_), .end = LeaseSpansEnd(lease_)};
  for (PagedScan scan(client_, std::move(request), deadline_); scan.more();) {
    StatusOr<std::vector<kv::ScanRow>> rows = co_await scan.Next();
    if (!rows.ok()) co_return rows.status();
    for (kv::ScanRow& row : *rows) {
      std::optional<LeaseSpan> span = ParseLeaseSpanKey(row.key);
      if (!span) co_return Error(Reason::kDataDamaged, "a span of a lease is malformed");
      CO_ASSIGN_OR_RETURN(const bool left, co_await retained.Leaves(kv::KeyspaceOf(span->start)));
      if (left) continue;
      spans.push_back(*std::move(span));
      rows_.push_back(std::move(row.key));
    }
  }
  std::ranges::sort(spans, {}, &LeaseSpan::start);
  for (LeaseSpan& span : spans) {
    if (!spans_.empty()) span.start = std::max(span.start, spans_.back().end);
    if (span.start < span.end) spans_.push_back(std::move(span));
  }
  // Another node may have learned of an upgrade, or of a new keyspace, before this one.
  const std::shared_ptr<const DirectoryImage> image = client_->image();
  const bool known = std::ranges::all_of(spans_, [&](const LeaseSpan& span) {
    return image->cluster_version() >= kLeasedPutsVersion && image->Locate(span.start) != nullptr;
  });
  if (known) co_return absl::OkStatus();
  const Status refreshed = co_await client_->RefreshDirectory(deadline_);
  co_return refreshed;
}

Task<Status> LeaseSpans::Seal(Timestamp ended) const {
  for (std::vector<LeaseSpan> open = spans_; !open.empty();) {
    std::vector<GatewayCall> calls;
    for (const LeaseSpan& span : open) {
      const kv::TxnCommand seal{
          .key = span.start, .txn = kv::TxnId(ended.value()), .step = kv::TxnSeal{lease_.value()}};
      calls.emplace_back(WriteCall{.command = Bytes(kv::EncodeTxnCommand(seal))});
    }
    const std::vector<GatewayAnswer> answers =
        co_await client_->CallAll(std::move(calls), deadline_);
    for (auto next = answers.begin(); LeaseSpan& span : std::exchange(open, {})) {
      const GatewayAnswer& answer = *next++;
      if (TxnCalls::IsDropped(answer.status)) continue;
      if (!answer.status.ok()) co_return answer.status;
      const auto& rest = std::get<kv::WriteResult>(answer.result).obstacle;
      if (rest != nullptr && rest->key < span.end) open.push_back({rest->key, std::move(span.end)});
    }
  }
  co_return absl::OkStatus();
}

Task<StatusOr<std::vector<Attachment>>> LeaseSpans::ListKeys(std::size_t limit,
                                                             MonoTime deadline) const {
  std::vector<Attachment> keys;
  for (std::vector<LeaseSpan> open = spans_; !open.empty();) {
    std::vector<GatewayCall> calls;
    for (const LeaseSpan& span : open) {
      calls.emplace_back(LeasedKeysCall{{lease_.value(), span.start, span.end}});
    }
    const std::vector<GatewayAnswer> answers =
        co_await client_->CallAll(std::move(calls), deadline);
    for (auto next = answers.begin(); LeaseSpan& span : std::exchange(open, {})) {
      const GatewayAnswer& answer = *next++;
      if (TxnCalls::IsDropped(answer.status)) continue;
      if (!answer.status.ok()) co_return answer.status;
      const auto& page = std::get<kv::LeasedKeysPage>(answer.result);
      for (const std::string& encoded : page.keys) {
        if (keys.size() == limit) co_return keys;
        LeasedKey& target = keys.emplace_back().target;
        if (!kv::DecodeKey(encoded, target.keyspace, target.key)) {
          co_return Error(Reason::kDataDamaged, "a key of a lease is malformed");
        }
      }
      if (page.resume < span.end) open.push_back({page.resume, std::move(span.end)});
    }
  }
  co_return keys;
}

Task<StatusOr<std::optional<kv::KeyspaceId>>> FindLeaseKeyspace(const LocalClient* client,
                                                                MonoTime deadline) {
  if (client->image()->FindKeyspace(kLeaseKeyspaceName) == nullptr) {
    CO_RETURN_IF_ERROR(co_await client->RefreshDirectory(deadline));
  }
  const std::shared_ptr<const DirectoryImage> image = client->image();
  const KeyspaceDescriptor* const leases = image->FindKeyspace(kLeaseKeyspaceName);
  co_return leases == nullptr ? std::nullopt : std::optional(leases->id);
}

Task<Status> ConfirmLeasesEnded(const LocalClient* client, std::vector<LeaseId> ids,
                                MonoTime deadline) {
  const std::shared_ptr<const DirectoryImage> image = client->image();
  const KeyspaceDescriptor* const leases = image->FindKeyspace(kLeaseKeyspaceName);
  if (ids.empty() || leases == nullptr || Planted(Plant::kLeaseGoneUnsealed)) {
    co_return absl::OkStatus();
  }
  BatchGetCall get{.keyspace = leases->id, .keys = {}};
  for (const LeaseId id : ids) get.keys.push_back(LeaseRowKey(id, LeaseRow::kEnding));
  GatewayCall call = std::move(get);
  const GatewayAnswer answer = co_await client->Call(std::move(call), deadline);
  CO_RETURN_IF_ERROR(answer.status);
  std::vector<Task<Status>> seals;
  for (std::size_t i = 0; i < ids.size(); ++i) {
    // The ending row is deleted only after all spans are sealed.
    const kv::GetResult& ending = std::get<std::vector<kv::GetResult>>(answer.result)[i];
    if (!ending.found) continue;
    seals.push_back(SealOrOutwait(client, leases->id, ids[i], ending.version, deadline));
  }
  Status sealed = co_await RunConcurrently(std::move(seals), kLeasesPerWriteMax);
  co_return sealed;
}

}  // namespace flotilla
