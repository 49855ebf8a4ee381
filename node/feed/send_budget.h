// SendBudget: bounds the updates that all watch streams of a node have yet to send.
//
// Changes are shared, but each stream encodes its own copy. So watchers wait while the budget is
// used up, and the clients that do not read are then disconnected. They can resume without loss.
// A tenant has used it up when its fair share is full.
//
// Any feed strand.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <list>

#include "base/clock.h"
#include "base/mutex.h"
#include "node/feed/tenant_shares.h"
#include "shard/api/feeds.h"

namespace flotilla {

class SendBudget {
  struct Entry {
    WatchSink* sink = nullptr;
    FeedShare* share = nullptr;
    // Only the stream's own strand uses it.
    std::size_t charged_bytes = 0;
    std::atomic<std::size_t> unsent_bytes = 0;
    // The write in flight at the last review, and when it was first seen.
    std::uint64_t write = 0;
    MonoTime write_seen = {};
  };

 public:
  using Account = std::list<Entry>::iterator;

  explicit SendBudget(std::size_t bytes_max) : bytes_max_(bytes_max) {}

  // The sink and the share, which may be null, must live until Close().
  Account Open(WatchSink* sink, FeedShare* share);
  void Close(Account account);
  // The bytes of the largest part of the update that a stream may encode as a whole.
  static std::size_t LargestPieceOf(const WatchUpdate& update);
  // `largest_bytes` is the largest piece of the unsent updates.
  void SetUnsent(Account account, std::size_t bytes, std::size_t largest_bytes);

  std::size_t charged_bytes() const { return charged_bytes_.load(); }
  // `share` is null for the streams without a tenant.
  bool IsExhaustedFor(const FeedShare* share) const;
  // Call it often while watchers wait. Unless the whole budget is `short_of_room`, it spares all
  // but the tenants whose shares are full.
  void DisconnectStalled(MonoTime now, bool short_of_room);

 private:
  const std::size_t bytes_max_;
  std::atomic<std::size_t> charged_bytes_ = 0;
  Mutex mutex_;
  std::list<Entry> entries_ ABSL_GUARDED_BY(mutex_);
  MonoTime next_review_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
