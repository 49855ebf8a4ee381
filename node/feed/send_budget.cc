#include "node/feed/send_budget.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/planted.h"

namespace flotilla {
namespace {

// The front ends encode more than this in portions, or count it as a large response.
constexpr std::size_t kEncodedAtOnceBytesMax = 2 << 20;
constexpr std::size_t kEncodedPortionBytes = 256 << 10;
// On a large node, merely filling a whole share would keep the feed strands busy for seconds.
constexpr std::size_t kTenantUnsentBytesMax = 32 << 20;
constexpr Duration kStallReviewPeriod = std::chrono::milliseconds(100);
// One write may take this long, and as long again as the unsent bytes take at 10 MB/s.
constexpr Duration kWriteTimeMin = std::chrono::seconds(1);
constexpr Duration kWriteTimePerByte = std::chrono::nanoseconds(100);

}  // namespace

SendBudget::Account SendBudget::Open(WatchSink* sink, FeedShare* share) {
  const MutexLock lock(mutex_);
  const auto account = entries_.emplace(entries_.end());
  account->sink = sink;
  account->share = share;
  return account;
}

void SendBudget::Close(Account account) {
  if (!Planted(Plant::kSendBudgetLeaks)) SetUnsent(account, 0, 0);
  const MutexLock lock(mutex_);
  entries_.erase(account);
}

std::size_t SendBudget::LargestPieceOf(const WatchUpdate& update) {
  const auto& changes = update.changes;
  std::size_t largest = 0;
  for (std::size_t i = 0, timestamp_bytes = 0; i < changes.size(); ++i) {
    largest = std::max(largest, changes[i]->bytes());
    timestamp_bytes += changes[i]->bytes();
    if (i + 1 < changes.size() && changes[i + 1]->timestamp == changes[i]->timestamp) continue;
    if (timestamp_bytes <= kEncodedAtOnceBytesMax) largest = std::max(largest, timestamp_bytes);
    timestamp_bytes = 0;
  }
  return largest;
}

void SendBudget::SetUnsent(Account account, std::size_t bytes, std::size_t largest_bytes) {
  const std::size_t before = account->unsent_bytes.exchange(bytes, std::memory_order_relaxed);
  // A tenant also pays for the changes that are not encoded yet, because it keeps them in memory.
  if (account->share != nullptr) {
    FairShare& share = account->share->unsent;
    bytes > before ? share.Add(bytes - before) : share.Subtract(before - bytes);
  }
  if (bytes > kEncodedAtOnceBytesMax) bytes = std::max(kEncodedPortionBytes, largest_bytes);
  charged_bytes_ += bytes - std::exchange(account->charged_bytes, bytes);
}

bool SendBudget::IsExhaustedFor(const FeedShare* share) const {
  if (charged_bytes() >= bytes_max_) return true;
  if (share == nullptr || Planted(Plant::kTenantTakesSendBudget)) return false;
  return !share->unsent.HasRoom(0) || share->unsent.used() >= kTenantUnsentBytesMax;
}

void SendBudget::DisconnectStalled(MonoTime now, bool short_of_room) {
  const MutexLock lock(mutex_);
  if (now < next_review_) return;
  next_review_ = now + kStallReviewPeriod;
  for (Entry& entry : entries_) {
    const auto bytes = static_cast<Duration::rep>(entry.unsent_bytes.load());
    const std::uint64_t write = bytes == 0 ? 0 : entry.sink->WriteInFlight();
    if (std::exchange(entry.write, write) != write) entry.write_seen = now;
    if (write == 0 || now - entry.write_seen < kWriteTimeMin + bytes * kWriteTimePerByte) continue;
    if (!short_of_room && !IsExhaustedFor(entry.share)) continue;
    entry.write_seen = now;
    entry.sink->Disconnect();
  }
}

}  // namespace flotilla
