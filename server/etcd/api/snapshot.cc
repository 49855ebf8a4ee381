#include "server/etcd/api/snapshot.h"

#include <algorithm>
#include <utility>

namespace flotilla::etcd {

void Snapshot::Delete(Span span) {
  std::erase_if(puts_, [&](const auto& put) { return span.Contains(put.first); });
  deletes_.push_back(std::move(span));
}

Task<StatusOr<std::vector<kv::ScanRow>>> Snapshot::Next(Cursor* cursor, bool keys_only,
                                                        std::int64_t rows) const {
  Span span = *std::exchange(*cursor, std::nullopt);
  if (span.empty()) co_return std::vector<kv::ScanRow>();
  const std::int64_t limit = rows > 0 && rows < kv::kScanRowsMax ? rows : kv::kScanRowsMax;
  Task<StatusOr<kv::ScanPage>> read = span.is_key()
                                          ? ReadKey(span.start)
                                          : ReadPage({.keyspace = context_->keyspace.id,
                                                      .start = span.start,
                                                      .end = span.end,
                                                      .as_of = at_,
                                                      .limit = static_cast<std::uint32_t>(limit),
                                                      .keys_only = keys_only});
  CO_ASSIGN_OR_RETURN(kv::ScanPage page, co_await std::move(read));
  if (page.more) {
    *cursor = Span{page.resume_key, std::exchange(span.end, page.resume_key)};
    CO_RETURN_IF_ERROR(context_->call->aborted());
  }
  if (has_writes()) Overlay(span, page.rows);
  co_return std::move(page.rows);
}

Task<StatusOr<kv::ScanPage>> Snapshot::ReadKey(std::string key) const {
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
    GatewayCall call = GetCall{.keyspace = context_->keyspace.id, .key = key, .as_of = at_};
    GatewayAnswer answer = co_await backend.client().Call(std::move(call), backend.Deadline());
    CO_RETURN_IF_ERROR(answer.status);
    found = std::get<kv::GetResult>(std::move(answer.result));
  }
  kv::ScanPage page;
  if (found.found) {
    page.rows.push_back({.key = std::move(key),
                         .value = std::move(found.value),
                         .version = found.version,
                         .metadata = found.metadata});
  }
  co_return page;
}

Task<StatusOr<kv::ScanPage>> Snapshot::ReadPage(kv::ScanRequest request) const {
  const Backend& backend = context_->backend();
  if (txn_ != nullptr) {
    using Page = StatusOr<kv::ScanPage>;
    Page page = co_await AwaitCallback<Page>([&](Completion<Page> done) {
      txn_->Scan(std::move(request), backend.Deadline(), std::move(done));
    });
    co_return page;
  }
  GatewayCall call = ScanCall{.request = std::move(request)};
  GatewayAnswer answer =
      co_await backend.client().Call(std::move(call), backend.Deadline(), ReadBy::kAnyReplica);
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
    const auto lease = static_cast<std::uint64_t>(put->second.lease);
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
  const Backend& backend = context_->backend();
  kv::AggregateRequest request{.keyspace = context_->keyspace.id,
                               .start = span.start,
                               .end = span.end,
                               .as_of = at_,
                               .count_only = true};
  for (;;) {
    GatewayCall call = AggregateCall{.request = request};
    const GatewayAnswer answer =
        co_await backend.client().Call(std::move(call), backend.Deadline(), ReadBy::kAnyReplica);
    CO_RETURN_IF_ERROR(answer.status);
    const auto& page = std::get<kv::AggregatePage>(answer.result);
    count += static_cast<std::int64_t>(page.keys);
    if (!page.more) co_return count;
    CO_RETURN_IF_ERROR(context_->call->aborted());
    request.resume = page.resume;
  }
}

}  // namespace flotilla::etcd
