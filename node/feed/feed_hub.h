// FeedHub: serves the watches of one lane (feed_lanes.h). It takes each watcher through these
// steps, and back to the first if it falls behind:
//
//   fresh timestamp ──▶ [snapshot] ──▶ join the live feeds ──▶ catch up ──▶ send their changes
//
// It has a strand of its own, and does nothing while there are no watches. Its public methods may
// be called from any thread.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <vector>

#include "base/executor.h"
#include "base/mutex.h"
#include "base/task.h"
#include "node/feed/budget_queue.h"
#include "node/feed/live_feeds.h"
#include "node/feed/outlet.h"
#include "node/feed/shared_changes.h"
#include "shard/api/feeds.h"
#include "shard/local/local_client.h"

namespace flotilla {

class FeedHub final : private ShardFeed::Listener {
 public:
  // What the hubs of a node count together.
  struct Memory {
    explicit Memory(const FeedOptions& options)
        : unsent(options.memory_bytes), shares(options.memory_bytes, 2 * options.memory_bytes) {}

    SharedChanges changes;
    SendBudget unsent;
    FeedShares shares;
    // An estimate for all watchers, without their queues.
    std::atomic<std::size_t> watcher_bytes = 0;
  };
  // The pointers outlive the hub.
  FeedHub(const FeedOptions& options, Executor* executor, const LocalClient* client,
          Memory* memory);

  // See Feeds.
  std::unique_ptr<WatchStream> Open(std::shared_ptr<WatchSink> sink);
  FeedStats stats() const;

  void OnDirectoryChange();
  // Fails all watches. The gateway must have stopped. `done` runs on the hub's strand.
  void Stop(Closure done);

 private:
  class Stream;
  using Watchers = std::vector<std::shared_ptr<Watcher>>;
  struct ReadQueue {
    WatcherQueue watchers;
    int running = 0;
  };

  // ShardFeed::Listener
  void OnProgress(Watcher& watcher) override;
  void OnFailure(ShardFeed& feed, Timestamp unreadable) override;

  void Add(Outlet& outlet, WatchSpec spec);
  void Remove(Watcher& watcher);
  void Fail(Watcher& watcher, Status error);
  void Send(Watcher& watcher, WatchUpdate update);
  void SendCreated(Watcher& watcher);
  // How much of the free memory one stream or one page may take.
  std::size_t ShareOfMemory() const;
  void OnConsumed(Outlet& outlet, std::size_t bytes);

  // Takes the watcher's next step. With `has_turn`, it passes those in `awaiting_budget_`.
  void Advance(Watcher& watcher, bool has_turn = false);
  bool MustAwaitBudget(const Watcher& watcher) const;
  void SendLive(Watcher& watcher);
  void LeaveIfTooFarBehind(Watcher& watcher);

  // Takes timestamps for the watchers in `starting_`.
  Task<> RunStarts();
  void Start(Watcher& watcher, Timestamp now);
  // Lets it catch up as far as it can without a quorum. It then tries to start again.
  void ReplayLocally(Watcher& watcher);
  void Join(Watcher& watcher, Timestamp recent);
  Status CheckWatchable(const Watcher& watcher) const;
  void QueueRead(Watcher& watcher);
  // Serves its watchers, one page at a time.
  Task<> RunReads(ReadQueue* queue);
  // Has every shard close the start of a snapshot, and then sends kCreated.
  Task<Status> CloseStart(std::shared_ptr<Watcher> watcher);
  Task<Status> ReadSnapshotPage(std::shared_ptr<Watcher> watcher);
  Task<Status> ReadMissedChanges(std::shared_ptr<Watcher> watcher);

  // Replaces `image_` with the current one, and moves watchers to the feeds that it calls for.
  void FollowDirectory();
  Task<> RunTicks();
  // Sends the checkpoints that are due. Returns how many watchers are catching up.
  std::uint64_t ReviewWatchers();
  Watchers AllWatchers() const;

  const FeedOptions options_;
  const LocalClient* const client_;
  const std::unique_ptr<Strand> strand_;
  TaskScope scope_;
  Memory& memory_;
  LiveFeeds live_;

  // The live feeds have the shards of this image.
  std::shared_ptr<const DirectoryImage> image_;
  std::map<std::uint64_t, std::shared_ptr<Watcher>> watchers_;
  std::uint64_t next_serial_ = 1;
  // These four may hold watchers that have ended.
  Watchers starting_;
  BudgetQueue awaiting_budget_;
  ReadQueue reads_;
  // These run one at a time.
  ReadQueue oversized_reads_;
  bool starts_running_ = false;
  // Whether RunTicks() runs, as it does while there are watchers or feeds.
  std::atomic<bool> active_{false};
  std::uint64_t events_ = 0;
  std::uint64_t fell_behind_ = 0;

  mutable Mutex mutex_;
  FeedStats stats_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
