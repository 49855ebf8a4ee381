// FeedLanes: implements Feeds, and spreads the watches over several hubs, each with its own strand.
//
// A watch belongs to the hub of the shard in which it starts, so that the watches of one range
// share their feeds. A stream's watches may thus be in several hubs. Any thread.
#pragma once

#include <cstddef>
#include <deque>
#include <memory>
#include <vector>

#include "node/feed/feed_hub.h"

namespace flotilla {

class FeedLanes final : public Feeds {
 public:
  // The pointers outlive it.
  FeedLanes(const FeedOptions& options, Executor* executor, const LocalClient* client);

  // Feeds
  std::unique_ptr<WatchStream> Open(std::shared_ptr<WatchSink> sink) override;
  std::vector<WatchRange> Partition(const WatchRange& range) const override;
  FeedStats stats() const override;

  void OnDirectoryChange();
  // Fails all watches. The gateway must have stopped. `done` runs on any strand.
  void Stop(Closure done) { StopFrom(0, std::move(done)); }

 private:
  class Stream;

  void StopFrom(std::size_t hub, Closure done);

  const LocalClient* const client_;
  FeedHub::Memory memory_;
  std::deque<FeedHub> hubs_;
};

}  // namespace flotilla
