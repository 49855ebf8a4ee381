#include "cmd/kvctl/transfer/batch_loader.h"

#include <algorithm>
#include <utility>

namespace flotilla::kvctl {
namespace {

// Large enough to amortize a commit, and small enough not to hold up other writers for long.
constexpr std::size_t kLoadBatchRows = 4'000;
constexpr std::size_t kLoadBatchBytes = 1 << 20;

}  // namespace

BatchLoader::BatchLoader(client::Client& client, std::chrono::milliseconds now,
                         client::WriteOptions options)
    : client_(client),
      options_(std::move(options)),
      started_(clock_.Now()),
      cluster_time_at_start_(now) {}

Status BatchLoader::Add(Record record) {
  pending_bytes_ += record.key.size() + record.value.size();
  pending_.push_back(std::move(record));
  if (pending_.size() < kLoadBatchRows && pending_bytes_ < kLoadBatchBytes) return status_;
  return Send();
}

Status BatchLoader::Flush() {
  if (!pending_.empty()) RETURN_IF_ERROR(Send());
  return AwaitSent();
}

Status BatchLoader::Send() {
  RETURN_IF_ERROR(AwaitSent());
  // The API takes durations, so an expiry is converted as late as possible.
  const auto now = cluster_time_at_start_ +
                   std::chrono::duration_cast<std::chrono::milliseconds>(clock_.Now() - started_);
  client::WriteBatch batch;
  for (Record& record : pending_) {
    if (record.expires_at) {
      if (*record.expires_at <= now) continue;
      record.ttl = std::min(*record.expires_at - now, kRecordTtlMax);
    }
    batch.Put(std::move(record.key), std::move(record.value), record.ttl);
  }
  sent_counts_ = {.written = batch.size(), .expired = pending_.size() - batch.size()};
  sent_line_ = pending_.front().line;
  pending_.clear();
  pending_bytes_ = 0;

  std::promise<Status> done;
  sent_ = done.get_future();
  if (batch.empty()) {
    done.set_value(absl::OkStatus());
  } else {
    client_.WriteAsync(batch, options_,
                       [done = std::move(done)](StatusOr<client::BatchResult> result) mutable {
                         done.set_value(result.status());
                       });
  }
  return absl::OkStatus();
}

Status BatchLoader::AwaitSent() {
  if (!sent_.valid()) return status_;
  status_ = sent_.get();
  if (status_.ok()) {
    counts_.written += sent_counts_.written;
    counts_.expired += sent_counts_.expired;
  }
  return status_;
}

}  // namespace flotilla::kvctl
