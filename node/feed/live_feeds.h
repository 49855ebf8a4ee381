// LiveFeeds: a node's shard feeds, and the merging of their changes for each watcher.
//
// A watcher's frontier is the lowest resolved timestamp of its feeds. Its queued changes up to the
// frontier are complete, and may be sent. Feed strand.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "node/feed/shard_feed.h"
#include "node/feed/watcher.h"
#include "shard/api/feeds.h"
#include "shard/directory/image.h"

namespace flotilla {

class LiveFeeds {
 public:
  explicit LiveFeeds(const ShardFeed::World& world) : world_(world) {}

  // Adds the watcher to the feeds of its shards, and sets its `joined` to `recent` or later. New
  // feeds start there, so it should not be long ago. Returns false if there are no such shards.
  bool Join(Watcher& watcher, Timestamp recent, const DirectoryImage& image);
  // Takes the watcher off its feeds and empties its queue. Its position advances as far as it has
  // missed nothing.
  static void Leave(Watcher& watcher);
  // Ends the feed, and returns its watchers after they have left.
  std::vector<std::shared_ptr<Watcher>> Retire(ShardFeed& feed);
  // The feeds whose shards no longer have their bounds.
  std::vector<std::shared_ptr<ShardFeed>> Outdated(const DirectoryImage& image) const;

  // These four need a watcher that has joined.
  static Timestamp FrontierOf(const Watcher& watcher);
  // Asks its feeds to reach `at`, which is beyond its frontier. It gets OnProgress() later.
  static void Reach(Watcher& watcher, Timestamp at);
  // Whether all its shards have closed its position. If not, it gets OnProgress() later.
  static bool HasClosedPosition(Watcher& watcher);
  // Takes the changes up to the frontier from its queue, in order. If any are left, the slower
  // feeds are asked to catch up, and it gets OnProgress() later.
  static std::vector<std::shared_ptr<const kv::Change>> TakeComplete(Watcher& watcher);

  // Whether a tick may use this idle timestamp, which is at most `lag` behind the time. It must
  // advance every feed, and stay well within the retention of users' keyspaces.
  bool MayTickAt(Timestamp idle, Duration lag, const DirectoryImage& image) const;
  // Retires the feeds without watchers, and lets the others reach `now` unless that is zero.
  void Tick(Timestamp now);
  // Fills in the number of shards, and the lag.
  void Measure(MonoTime now, FeedStats& stats) const;
  bool empty() const { return feeds_.empty(); }

 private:
  const ShardFeed::World world_;
  std::map<GroupId, std::shared_ptr<ShardFeed>> feeds_;
};

}  // namespace flotilla
