// Watcher: the state of one watch. It belongs to the feed strand.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <vector>

#include "base/clock.h"
#include "node/feed/tenant_shares.h"
#include "shard/api/feeds.h"

namespace flotilla {

class ShardFeed;
class Outlet;

struct Watcher : std::enable_shared_from_this<Watcher> {
  // Unique on this node. Sets of watchers are ordered by it.
  std::uint64_t serial = 0;
  // `snapshot_from` advances with the snapshot.
  WatchSpec spec;
  // Null once the watch has ended.
  Outlet* outlet = nullptr;
  // Null without a tenant.
  std::shared_ptr<FeedShare> share;
  // Whether it has been sent kCreated.
  bool created = false;
  // It waits for a timestamp, a read of its own or the SendBudget, and nothing else may advance it.
  bool busy = false;
  // Set only while a feed distributes a page.
  bool touched = false;
  // All changes up to here have been sent.
  Timestamp position;
  // Its feeds supply the changes after this timestamp. It reads the earlier ones on its own.
  Timestamp joined;
  // One for each shard of its range, or none while it is too far behind.
  std::vector<ShardFeed*> feeds;
  // Changes from the feeds that have not been sent. Those of one feed are in order.
  std::vector<std::shared_ptr<const kv::Change>> queue;
  std::size_t queue_bytes = 0;
  // How long its latest read of missed changes took, whether or not it succeeded.
  Duration last_read{0};
  // One of those reads has failed since it fell behind.
  bool prefers_local = false;
  // Its next timestamp has far more changes than fit a page.
  bool oversized = false;
  MonoTime next_checkpoint;
  // A checkpoint that was requested and has not been sent, or zero.
  Timestamp requested;
};

using WatcherSet = std::map<std::uint64_t, Watcher*>;

}  // namespace flotilla
