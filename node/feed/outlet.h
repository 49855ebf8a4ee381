// Outlet: the watchers of one WatchStream, and the flow control of their updates.
//
// Feed strand.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "node/feed/send_budget.h"
#include "node/feed/watcher.h"
#include "shard/api/feeds.h"

namespace flotilla {

class Outlet : public std::enable_shared_from_this<Outlet> {
 public:
  // `share` is null without a tenant.
  Outlet(std::shared_ptr<WatchSink> sink, std::shared_ptr<FeedShare> share,
         std::size_t window_bytes, SendBudget* budget)
      : sink_(std::move(sink)),
        share_(std::move(share)),
        window_bytes_(window_bytes),
        budget_(*budget) {}

  const std::shared_ptr<FeedShare>& share() const { return share_; }

  // Call it after the last Add() and Consumed().
  void Close() {
    if (account_) budget_.Close(*account_);
  }

  // By the ids that the stream's owner has given them.
  std::map<std::uint64_t, std::shared_ptr<Watcher>>& watchers() { return watchers_; }
  // The watchers that wait for blocked() to end.
  WatcherSet& stalled() { return stalled_; }
  // Removes and returns one of them, or null. They take turns.
  Watcher* TakeStalled() {
    if (stalled_.empty()) return nullptr;
    auto next = stalled_.upper_bound(last_taken_);
    if (next == stalled_.end()) next = stalled_.begin();
    last_taken_ = next->first;
    return stalled_.extract(next).mapped();
  }

  // While it is blocked, only the first and the last update of a watch may be added.
  bool blocked() const { return unconsumed_bytes_ >= window_bytes_; }
  std::size_t unconsumed_bytes() const { return unconsumed_bytes_; }
  // Call it only before Add(), whose Consumed() then resumes the stalled watchers.
  void set_window_bytes(std::size_t bytes) { window_bytes_ = bytes; }
  // Returns whether it is the first since the last Flush().
  bool Add(WatchUpdate update) {
    std::size_t bytes = sizeof(update);
    for (const auto& change : update.changes) bytes += change->bytes();
    largest_bytes_ = std::max(largest_bytes_, SendBudget::LargestPieceOf(update));
    pending_bytes_ += bytes;
    SetUnconsumed(unconsumed_bytes_ + bytes);
    pending_.push_back(std::move(update));
    return pending_.size() == 1;
  }
  void Flush() { sink_->OnUpdates(std::exchange(pending_, {}), std::exchange(pending_bytes_, 0)); }
  void Consumed(std::size_t bytes) {
    SetUnconsumed(unconsumed_bytes_ - std::min(bytes, unconsumed_bytes_));
  }

 private:
  void SetUnconsumed(std::size_t bytes) {
    unconsumed_bytes_ = bytes;
    if (bytes == 0) largest_bytes_ = 0;
    if (!account_) account_ = budget_.Open(sink_.get(), share_.get());
    budget_.SetUnsent(*account_, bytes, largest_bytes_);
  }

  const std::shared_ptr<WatchSink> sink_;
  const std::shared_ptr<FeedShare> share_;
  std::size_t window_bytes_;
  SendBudget& budget_;
  std::optional<SendBudget::Account> account_;
  std::map<std::uint64_t, std::shared_ptr<Watcher>> watchers_;
  WatcherSet stalled_;
  std::uint64_t last_taken_ = 0;
  std::vector<WatchUpdate> pending_;
  std::size_t pending_bytes_ = 0;
  std::size_t unconsumed_bytes_ = 0;
  // The largest piece since all was last consumed.
  std::size_t largest_bytes_ = 0;
};

}  // namespace flotilla
