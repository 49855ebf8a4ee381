#include "node/feed/feed_lanes.h"

#include <algorithm>
#include <map>
#include <utility>

#include "node/feed/watch_range.h"

namespace flotilla {
namespace {

// Passes the updates of several hubs to one sink.
class MergedSink {
 public:
  explicit MergedSink(std::shared_ptr<WatchSink> sink) : sink_(std::move(sink)) {}

  WatchSink& sink() const { return *sink_; }
  void OnUpdates(std::size_t hub, std::vector<WatchUpdate> updates, std::size_t bytes) {
    const MutexLock delivering(delivery_mutex_);
    {
      const MutexLock lock(mutex_);
      unconsumed_.emplace_back(hub, bytes);
    }
    sink_->OnUpdates(std::move(updates), bytes);
  }
  // Returns how many of the oldest unconsumed bytes each hub has sent.
  std::map<std::size_t, std::size_t> Consume(std::size_t bytes) {
    std::map<std::size_t, std::size_t> by_hub;
    const MutexLock lock(mutex_);
    while (bytes > 0 && !unconsumed_.empty()) {
      auto& [hub, left] = unconsumed_.front();
      const std::size_t taken = std::min(bytes, left);
      by_hub[hub] += taken;
      bytes -= taken;
      left -= taken;
      if (left == 0) unconsumed_.pop_front();
    }
    return by_hub;
  }

 private:
  const std::shared_ptr<WatchSink> sink_;
  Mutex delivery_mutex_;
  Mutex mutex_;
  std::deque<std::pair<std::size_t, std::size_t>> unconsumed_ ABSL_GUARDED_BY(mutex_);
};

class HubSink final : public WatchSink {
 public:
  HubSink(std::size_t hub, std::shared_ptr<MergedSink> merged)
      : hub_(hub), merged_(std::move(merged)) {}

  void OnUpdates(std::vector<WatchUpdate> updates, std::size_t bytes) override {
    merged_->OnUpdates(hub_, std::move(updates), bytes);
  }
  std::uint64_t WriteInFlight() override { return merged_->sink().WriteInFlight(); }
  void Disconnect() override { merged_->sink().Disconnect(); }
  std::string_view tenant() const override { return merged_->sink().tenant(); }

 private:
  const std::size_t hub_;
  const std::shared_ptr<MergedSink> merged_;
};

}  // namespace

class FeedLanes::Stream final : public WatchStream {
 public:
  Stream(FeedLanes* lanes, std::shared_ptr<WatchSink> sink)
      : lanes_(lanes), sink_(std::make_shared<MergedSink>(std::move(sink))) {}

  void Add(std::vector<WatchSpec> watches) override {
    const std::shared_ptr<const DirectoryImage> image = lanes_->client_->image();
    std::map<std::size_t, std::vector<WatchSpec>> by_hub;
    for (WatchSpec& spec : watches) {
      const std::vector<const ShardDescriptor*> shards = ShardsOf(spec.range, *image);
      const std::uint64_t group = shards.empty() ? 0 : shards.front()->group.value();
      by_hub[group % lanes_->hubs_.size()].push_back(std::move(spec));
    }
    const MutexLock lock(mutex_);
    for (auto& [hub, specs] : by_hub) {
      std::unique_ptr<WatchStream>& part = parts_[hub];
      if (part == nullptr) part = lanes_->hubs_[hub].Open(std::make_shared<HubSink>(hub, sink_));
      part->Add(std::move(specs));
    }
  }
  // A hub ignores the ids that it does not have.
  void Remove(std::vector<std::uint64_t> ids) override {
    const MutexLock lock(mutex_);
    for (const auto& [hub, part] : parts_) part->Remove(ids);
  }
  void RequestCheckpoint(std::vector<std::uint64_t> ids, Timestamp at) override {
    const MutexLock lock(mutex_);
    for (const auto& [hub, part] : parts_) part->RequestCheckpoint(ids, at);
  }
  void Consumed(std::size_t bytes) override {
    const MutexLock lock(mutex_);
    for (const auto& [hub, share] : sink_->Consume(bytes)) parts_.at(hub)->Consumed(share);
  }

 private:
  FeedLanes* const lanes_;
  const std::shared_ptr<MergedSink> sink_;
  Mutex mutex_;
  std::map<std::size_t, std::unique_ptr<WatchStream>> parts_ ABSL_GUARDED_BY(mutex_);
};

FeedLanes::FeedLanes(const FeedOptions& options, Executor* executor, const LocalClient* client)
    : client_(client), memory_(options) {
  for (std::size_t i = 0; i < options.lanes; ++i)
    hubs_.emplace_back(options, executor, client, &memory_);
}

std::unique_ptr<WatchStream> FeedLanes::Open(std::shared_ptr<WatchSink> sink) {
  return std::make_unique<Stream>(this, std::move(sink));
}

std::vector<WatchRange> FeedLanes::Partition(const WatchRange& range) const {
  const std::shared_ptr<const DirectoryImage> image = client_->image();
  std::vector<WatchRange> parts;
  for (const ShardDescriptor* shard : ShardsOf(range, *image)) {
    WatchRange part = PartInShard(range, *shard);
    if (part.end.empty() || part.start < part.end) parts.push_back(std::move(part));
  }
  if (parts.empty()) parts.push_back(range);
  return parts;
}

FeedStats FeedLanes::stats() const {
  FeedStats total;
  for (const FeedHub& hub : hubs_) {
    const FeedStats one = hub.stats();
    total.watches += one.watches;
    total.catching_up += one.catching_up;
    total.shards += one.shards;
    // Each hub reports the bytes of all.
    total.queued_bytes = std::max(total.queued_bytes, one.queued_bytes);
    total.events += one.events;
    total.fell_behind += one.fell_behind;
    if (!one.blocking_group || one.lag < total.lag) continue;
    total.lag = one.lag;
    total.blocking_group = one.blocking_group;
  }
  return total;
}

void FeedLanes::OnDirectoryChange() {
  for (FeedHub& hub : hubs_) hub.OnDirectoryChange();
}

void FeedLanes::StopFrom(std::size_t hub, Closure done) {
  if (hub == hubs_.size()) return done();
  hubs_[hub].Stop(
      [this, hub, done = std::move(done)]() mutable { StopFrom(hub + 1, std::move(done)); });
}

}  // namespace flotilla
