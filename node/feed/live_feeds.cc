#include "node/feed/live_feeds.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "base/planted.h"
#include "node/feed/watch_range.h"
#include "shard/api/leases.h"

namespace flotilla {
namespace {

// The time until the next tick has ended.
constexpr Duration kIdleLagMargin = std::chrono::seconds(2);

Timestamp TimestampOfChange(const std::shared_ptr<const kv::Change>& change) {
  return change->timestamp;
}

ShardFeed& SlowestFeedOf(const Watcher& watcher) {
  if (Planted(Plant::kFeedFastestShard)) {
    return **std::ranges::max_element(watcher.feeds, {}, &ShardFeed::resolved);
  }
  return **std::ranges::min_element(watcher.feeds, {}, &ShardFeed::resolved);
}

}  // namespace

bool LiveFeeds::Join(Watcher& watcher, Timestamp recent, const DirectoryImage& image) {
  const std::vector<const ShardDescriptor*> shards = ShardsOf(watcher.spec.range, image);
  watcher.joined = std::max(recent, watcher.position);
  for (const ShardDescriptor* shard : shards) {
    std::shared_ptr<ShardFeed>& feed = feeds_[shard->group];
    if (feed == nullptr) feed = std::make_shared<ShardFeed>(world_, *shard, recent);
    watcher.joined = std::max(watcher.joined, feed->resolved());
    watcher.feeds.push_back(feed.get());
    feed->Add(watcher);
  }
  return !shards.empty();
}

void LiveFeeds::Leave(Watcher& watcher) {
  if (watcher.feeds.empty()) return;
  if (watcher.position >= watcher.joined) {
    Timestamp complete = FrontierOf(watcher);
    for (const auto& change : watcher.queue) {
      complete = std::min(complete, change->timestamp.Previous());
    }
    watcher.position = std::max(watcher.position, complete);
  }
  for (ShardFeed* feed : std::exchange(watcher.feeds, {})) feed->Remove(watcher);
  watcher.queue = decltype(watcher.queue)();
  watcher.queue_bytes = 0;
}

std::vector<std::shared_ptr<Watcher>> LiveFeeds::Retire(ShardFeed& feed) {
  std::vector<std::shared_ptr<Watcher>> watchers;
  for (Watcher* watcher : feed.watchers().All()) {
    watchers.push_back(watcher->shared_from_this());
    Leave(*watcher);
  }
  feed.Retire();
  const GroupId group = feed.group();
  feeds_.erase(group);
  return watchers;
}

std::vector<std::shared_ptr<ShardFeed>> LiveFeeds::Outdated(const DirectoryImage& image) const {
  std::vector<std::shared_ptr<ShardFeed>> outdated;
  for (const auto& [group, feed] : feeds_) {
    const ShardDescriptor* const shard = image.Find(group);
    if (shard == nullptr || !feed->HasBoundsOf(*shard)) outdated.push_back(feed);
  }
  return outdated;
}

Timestamp LiveFeeds::FrontierOf(const Watcher& watcher) {
  return SlowestFeedOf(watcher).resolved();
}

void LiveFeeds::Reach(Watcher& watcher, Timestamp at) {
  for (ShardFeed* feed : watcher.feeds) feed->Want(at);
  SlowestFeedOf(watcher).Await(watcher);
}

bool LiveFeeds::HasClosedPosition(Watcher& watcher) {
  bool closed = true;
  for (ShardFeed* feed : watcher.feeds) {
    if (feed->confirmed() && feed->resolved() >= watcher.position) continue;
    feed->Want(watcher.position);
    if (std::exchange(closed, false)) feed->Await(watcher);
  }
  return closed;
}

std::vector<std::shared_ptr<const kv::Change>> LiveFeeds::TakeComplete(Watcher& watcher) {
  auto& queue = watcher.queue;
  if (queue.empty()) return {};
  if (watcher.feeds.size() > 1) {
    std::ranges::sort(queue, [](const auto& a, const auto& b) { return a->Precedes(*b); });
  }
  const ShardFeed& slowest = SlowestFeedOf(watcher);
  if (queue.back()->timestamp <= slowest.resolved()) {
    watcher.queue_bytes = 0;
    return std::exchange(queue, {});
  }
  Reach(watcher, queue.back()->timestamp);
  const auto end = std::ranges::upper_bound(queue, slowest.resolved(), {}, &TimestampOfChange);
  std::vector<std::shared_ptr<const kv::Change>> complete(std::make_move_iterator(queue.begin()),
                                                          std::make_move_iterator(end));
  queue.erase(queue.begin(), end);
  for (const auto& change : complete) watcher.queue_bytes -= change->bytes();
  return complete;
}

bool LiveFeeds::MayTickAt(Timestamp idle, Duration lag, const DirectoryImage& image) const {
  return std::ranges::all_of(feeds_, [&](const auto& entry) {
    const ShardDescriptor* const shard = image.Find(entry.first);
    const KeyspaceDescriptor* const keyspace =
        shard != nullptr ? image.Find(shard->keyspace) : nullptr;
    return keyspace != nullptr && idle > entry.second->resolved() &&
           (lag + kIdleLagMargin < keyspace->retention / 2 || keyspace->name == kLeaseKeyspaceName);
  });
}

void LiveFeeds::Tick(Timestamp now) {
  std::erase_if(feeds_, [](const auto& entry) {
    if (entry.second->watchers().size() > 0) return false;
    entry.second->Retire();
    return true;
  });
  for (const auto& [group, feed] : feeds_) {
    feed->Narrow();
    feed->Want(now);
  }
}

void LiveFeeds::Measure(MonoTime now, FeedStats& stats) const {
  stats.shards = feeds_.size();
  for (const auto& [group, feed] : feeds_) {
    const Duration lag = now - feed->overdue_since().value_or(now);
    if (lag <= stats.lag) continue;
    stats.lag = lag;
    stats.blocking_group = group;
  }
}

}  // namespace flotilla
