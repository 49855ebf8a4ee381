#include "cmd/kvctl/transfer/snapshot_scan.h"

#include <utility>

#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {
namespace {

constexpr Duration kSnapshotLifetime = std::chrono::minutes(10);  // The server's maximum.
constexpr Duration kSnapshotRenewalAge = std::chrono::minutes(9);
constexpr int kSnapshotPageAttempts = 3;

}  // namespace

SnapshotScan::SnapshotScan(client::Client& client, client::ScanOptions range, Timestamp timestamp)
    : client_(client), range_(std::move(range)), timestamp_(timestamp) {
  if (range_.prefix.empty()) return;
  range_.end = PrefixEnd(range_.prefix);
  range_.start = std::exchange(range_.prefix, "");
}

void SnapshotScan::BeginTransaction() {
  transaction_ = client_.Begin(
      {.read_only = true, .read_timestamp = timestamp_, .timeout = kSnapshotLifetime});
  renew_at_ = clock_.Now() + kSnapshotRenewalAge;
  // A continuation token is valid only in its own transaction. The new range includes the last key,
  // because the successor of a key of the maximum size is too long to be a bound.
  token_.clear();
  if (!last_key_.empty()) range_.start = last_key_;
}

StatusOr<std::vector<client::Row>> SnapshotScan::NextPage() {
  // A transaction begins with its first read. Its predecessor holds the snapshot until then.
  std::unique_ptr<client::Transaction> previous;
  if (clock_.Now() >= renew_at_) previous = std::move(transaction_);
  for (int attempt = 1;; ++attempt) {
    if (timestamp_ && !transaction_) BeginTransaction();
    StatusOr<client::ScanPage> page =
        transaction_ ? transaction_->GetPage(range_, token_) : client_.GetPage(range_, token_);
    if (page.ok()) {
      token_ = std::move(page->continuation_token);
      done_ = token_.empty();
      std::vector<client::Row>& rows = page->rows;
      if (!rows.empty() && rows.front().key == last_key_) rows.erase(rows.begin());
      if (!rows.empty()) last_key_ = rows.back().key;
      return std::move(rows);
    }
    transaction_.reset();
    if (attempt == kSnapshotPageAttempts ||
        InfoOf(ReasonOf(page.status())).retry == Retry::kNever) {
      return page.status();
    }
  }
}

}  // namespace flotilla::kvctl
