#include "server/etcd/api/snapshot.h"

#include <algorithm>
#include <utility>

#include "base/planted.h"
#include "node/feed/change_reads.h"
#include "node/feed/watch_range.h"
#include "shard/api/one_answer.h"

namespace flotilla::etcd {
namespace {

// Counts a read that has no reservation. Its limit falls with the number of such reads.
class UnreservedRead {
 public:
  UnreservedRead(SharedState& shared, const Span& span)
      : open_(span.is_key() ? shared.unreserved_gets : shared.unreserved_scans),
        bytes_max_(std::clamp(shared.memory_bytes / 16 / ++open_, kTinyResponseBytes,
                              kv::kBatchBytesMax)) {}
  ~UnreservedRead() { --open_; }
  UnreservedRead(const UnreservedRead&) = delete;
  UnreservedRead& operator=(const UnreservedRead&) = delete;

  std::size_t bytes_max() const { return bytes_max_; }

 private:
  std::atomic<std::size_t>& open_;
  const std::size_t bytes_max_;
};

}  // namespace

Snapshot Snapshot::OfPast(Context* context, Timestamp at) {
  Snapshot snapshot(context, at);
  snapshot.exact_ = true;
  return snapshot;
}

Snapshot Snapshot::SeenBy(Context* context, Timestamp commit) {
  Snapshot snapshot(context, commit.Previous());
  if (!Planted(Plant::kRetraceSeesExpired)) snapshot.expired_ms_ = MillisecondsOf(commit);
  return snapshot;
}

void Snapshot::Delete(Span span) {
  std::erase_if(puts_, [&](const auto& put) { return span.Contains(put.first); });
  deletes_.push_back(std::move(span));
}

void Snapshot::PrepareShards(const Span& span) const {
  constexpr std::size_t kPreparedShardsMax = 256;
  if (span.is_key() || span.empty() || txn_ != nullptr || context_->stale_since) return;
  const LocalClient& client = context_->backend().client();
  const WatchRange range{context_->keyspace.id, span.start, span.end};
  const std::shared_ptr<const DirectoryImage> image = client.image();
  const std::vector<const ShardDescriptor*> shards = ShardsOf(range, *image);
  for (std::size_t i = 1; i < std::min(shards.size(), kPreparedShardsMax); ++i) {
    if (client.gateway()->CompleteUpTo(shards[i]->group) >= at_) continue;
    const GetCall any{range.keyspace, kv::Consistency::kLinearizable,
                      PartInShard(range, *shards[i]).start, at_};
    client.gateway()->Submit({{.deadline = context_->backend().Deadline(),
                               .call = any,
                               .read_by = ReadBy::kNearest,
                               .answer_bytes_max = 1}},
                             std::make_shared<OneAnswer>([](const GatewayAnswer&) {}));
  }
}

Task<StatusOr<std::vector<kv::ScanRow>>> Snapshot::Next(Cursor* cursor, bool keys_only,
                                                        std::int64_t rows) const {
  auto next = co_await TryNext(cursor, keys_only, rows);
  if (ReasonOf(next.status()) != Reason::kBatchTooLarge || context_->call->has_reservation())
    co_return next;
  CO_RETURN_IF_ERROR(co_await context_->AwaitRoom(kv::kScanBytesMax, /*is_only_page=*/true));
  next = co_await TryNext(cursor, keys_only, rows);
  context_->call->ReleaseReservation();
  co_return next;
}

Task<StatusOr<std::vector<kv::ScanRow>>> Snapshot::TryNext(Cursor* cursor, bool keys_only,
                                                           std::int64_t rows) const {
  Span span = *std::exchange(*cursor, std::nullopt);
  if (span.empty()) co_return std::vector<kv::ScanRow>();
  std::optional<UnreservedRead> unreserved;
  if (!context_->call->has_reservation()) unreserved.emplace(*context_->shared, span);
  const std::size_t bytes_max = unreserved ? unreserved->bytes_max() : kv::kBatchBytesMax;
  const std::int64_t limit = rows > 0 && rows < kv::kScanRowsMax ? rows : kv::kScanRowsMax;
  Task<StatusOr<kv::ScanPage>> read = span.is_key()
                                          ? ReadKey(&span, bytes_max)
                                          : ReadPage(&span,
                                                     {.keyspace = context_->keyspace.id,
                                                      .start = span.start,
                                                      .end = span.end,
                                                      .as_of = at_,
                                                      .limit = static_cast<std::uint32_t>(limit),
                                                      .keys_only = keys_only},
                                                     bytes_max);
  StatusOr<kv::ScanPage> result = co_await std::move(read);
  if (!result.ok()) {
    *cursor = std::move(span);
    co_return result.status();
  }
  kv::ScanPage& page = *result;
  if (page.more) {
    *cursor = Span{page.resume_key, std::exchange(span.end, page.resume_key)};
    CO_RETURN_IF_ERROR(context_->call->aborted());
  }
  std::erase_if(page.rows, [this](const kv::ScanRow& row) {
    return row.expires_at_ms != 0 && row.expires_at_ms <= expired_ms_;
  });
  if (has_writes()) Overlay(span, page.rows);
  co_return std::move(page.rows);
}

Task<GatewayAnswer> Snapshot::Read(const Span* span, MakeCall make, std::size_t bytes_max) const {
  const LocalClient& client = context_->backend().client();
  const MonoTime deadline = context_->backend().Deadline();
  const bool may_be_stale = context_->serializable && !exact_;
  GatewayAnswer answer;
  if (!may_be_stale || !context_->stale_since) {
    // A scan may be slow despite a quorum, so it leaves that verdict to the router.
    const bool impatient = may_be_stale && span->is_key();
    const MonoTime limit = impatient ? client.Now() + kQuorumPatience : deadline;
    GatewayCall call = make(kv::Consistency::kLinearizable, at_);
    answer = co_await client.Call(std::move(call), limit, ReadBy::kNearest, bytes_max);
    if (!may_be_stale || !absl::IsUnavailable(ToEtcdError(answer.status))) co_return answer;
  }
  Timestamp complete = context_->stale_since.value_or(at_);
  if (!Planted(Plant::kStaleRevisionTooNew)) {
    complete = std::min(
        complete, LocallyCompleteUpTo(client, {context_->keyspace.id, span->start, span->end}));
  }
  context_->stale_since = complete;
  GatewayCall call = make(kv::Consistency::kEventual, Timestamp());
  answer = co_await client.Call(std::move(call), deadline, ReadBy::kLeader, bytes_max);
  co_return answer;
}

Task<StatusOr<kv::ScanPage>> Snapshot::ReadKey(const Span* span, std::size_t bytes_max) const {
  const std::string& key = span->start;
  const Backend& backend = context_->backend();
  kv::GetResult found;
  if (const auto provided = provided_.find(key); provided != provided_.end()) {
    found = provided->second;
  } else if (txn_ != nullptr) {
    using Got = StatusOr<std::vector<kv::GetResult>>;
    Got got = co_await AwaitCallback<Got>([&](Completion<Got> done) {
      txn_->Get(context_->keyspace.id, {key}, backend.Deadline(), std::move(done));
    });
    CO_RETURN_IF_ERROR(got.status());
    found = std::move(got->front());
  } else {
    const auto make = [&](kv::Consistency consistency, Timestamp at) -> GatewayCall {
      return GetCall{context_->keyspace.id, consistency, key, at};
    };
    GatewayAnswer answer = co_await Read(span, make, bytes_max);
    CO_RETURN_IF_ERROR(answer.status);
    found = std::get<kv::GetResult>(std::move(answer.result));
  }
  kv::ScanPage page;
  if (found.found) {
    page.rows.push_back({.key = key,
                         .value = std::move(found.value),
                         .version = found.version,
                         .expires_at_ms = found.expires_at_ms,
                         .metadata = found.metadata});
  }
  co_return page;
}

Task<StatusOr<kv::ScanPage>> Snapshot::ReadPage(const Span* span, kv::ScanRequest request,
                                                std::size_t bytes_max) const {
  const Backend& backend = context_->backend();
  if (txn_ != nullptr) {
    using Page = StatusOr<kv::ScanPage>;
    Page page = co_await AwaitCallback<Page>([&](Completion<Page> done) {
      txn_->Scan(std::move(request), backend.Deadline(), std::move(done));
    });
    co_return page;
  }
  const auto make = [&](kv::Consistency consistency, Timestamp at) -> GatewayCall {
    request.as_of = at;
    return ScanCall{consistency, request};
  };
  GatewayAnswer answer = co_await Read(span, make, bytes_max);
  CO_RETURN_IF_ERROR(answer.status);
  co_return std::get<kv::ScanPage>(std::move(answer.result));
}

void Snapshot::Overlay(const Span& span, std::vector<kv::ScanRow>& rows) const {
  std::erase_if(rows, [&](const kv::ScanRow& row) {
    return !puts_.contains(row.key) &&
           std::ranges::any_of(deletes_, [&](const Span& one) { return one.Contains(row.key); });
  });
  for (auto put = puts_.lower_bound(span.start); put != puts_.end() && span.Contains(put->first);
       ++put) {
    const std::uint64_t lease = put->second.lease.value();
    auto row = std::ranges::lower_bound(rows, put->first, {}, &kv::ScanRow::key);
    if (row != rows.end() && row->key == put->first) {
      row->metadata = row->metadata.OfNextPut(row->version, lease);
    } else {
      row = rows.insert(row,
                        kv::ScanRow{.key = std::string(put->first), .metadata = {.lease = lease}});
    }
    row->value = put->second.value;
    row->version = at_.Next();
  }
}

Task<StatusOr<std::int64_t>> Snapshot::Count(Span span) const {
  std::int64_t count = 0;
  if (has_writes() || txn_ != nullptr || span.empty() || span.is_key()) {
    for (Cursor cursor = std::move(span); cursor;) {
      CO_ASSIGN_OR_RETURN(const auto rows, co_await Next(&cursor, /*keys_only=*/true));
      count += std::ssize(rows);
    }
    co_return count;
  }
  kv::AggregateRequest request{
      .keyspace = context_->keyspace.id, .start = span.start, .end = span.end, .count_only = true};
  const auto make = [&](kv::Consistency consistency, Timestamp at) -> GatewayCall {
    request.as_of = at;
    return AggregateCall{consistency, request};
  };
  for (;;) {
    const GatewayAnswer answer = co_await Read(&span, make);
    CO_RETURN_IF_ERROR(answer.status);
    const auto& page = std::get<kv::AggregatePage>(answer.result);
    count += static_cast<std::int64_t>(page.keys);
    if (!page.more) co_return count;
    CO_RETURN_IF_ERROR(context_->call->aborted());
    request.resume = page.resume;
  }
}

}  // namespace flotilla::etcd
