// ShardFeed: follows the changes of one shard for all of this node's watchers of it.
//
// It has queued every change up to resolved() at each watcher that had joined before. Two tasks
// advance that timestamp. One keeps a tail read waiting at the nearest replica, which brings new
// changes at once. The other reads as of a wanted timestamp, which closes it and waits for intents.
//
// Its span is fixed, so it stays correct when the shard splits or merges. Feed strand.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "base/task.h"
#include "node/feed/shared_changes.h"
#include "node/feed/watcher.h"
#include "node/feed/watcher_index.h"
#include "shard/directory/descriptors.h"
#include "shard/local/local_client.h"

namespace flotilla {

class ShardFeed : public std::enable_shared_from_this<ShardFeed> {
 public:
  class Listener {
   public:
    virtual ~Listener() = default;
    // The watcher has new changes in its queue, or has waited for this feed.
    virtual void OnProgress(Watcher& watcher) = 0;
    // The changes up to `unreadable` cannot be read for all watchers together.
    virtual void OnFailure(ShardFeed& feed, Timestamp unreadable) = 0;
  };
  // The pointers outlive the scope's tasks.
  struct World {
    const LocalClient* client = nullptr;
    TaskScope* scope = nullptr;
    const SharedChanges* shared = nullptr;
    Listener* listener = nullptr;
    std::uint64_t page_bytes = 0;
    std::size_t timestamp_bytes_max = 0;
  };

  // It must be owned by a shared pointer. It follows the changes after `start`.
  ShardFeed(const World& world, const ShardDescriptor& shard, Timestamp start);

  GroupId group() const { return group_; }
  bool HasBoundsOf(const ShardDescriptor& shard) const {
    return shard.start == start_ && shard.end == end_;
  }
  Timestamp resolved() const { return resolved_; }
  // Whether the shard itself has promised not to write at or below resolved() any more.
  bool confirmed() const { return confirmed_; }
  const WatcherIndex& watchers() const { return watchers_; }
  // Since when it has failed to reach a wanted timestamp.
  std::optional<MonoTime> overdue_since() const;

  // The watcher's `joined` must not be below resolved().
  void Add(Watcher& watcher);
  void Remove(const Watcher& watcher);
  // Makes resolved() reach `timestamp` even if the shard has no writes.
  void Want(Timestamp timestamp);
  // Calls OnProgress() for the watcher when resolved() advances next.
  void Await(Watcher& watcher) { waiting_.emplace(watcher.serial, &watcher); }
  // Stops reading keys that nobody watches any more, if that is cheap to find out.
  void Narrow();
  // Ends its tasks. It must have no watchers.
  void Retire() { retired_ = true; }

 private:
  // What is read for the watchers.
  struct Interest {
    WatchRange range;
    bool previous_values = false;

    bool Covers(const Interest& other) const;
    void Include(const Interest& other);
  };
  struct Due {
    Timestamp timestamp;
    MonoTime since;
  };

  static Interest InterestOf(const Watcher& watcher);
  kv::ChangesRequest NextRequest() const;
  void StartTail();
  Task<> Tail(std::shared_ptr<ShardFeed> self, std::uint64_t generation);
  Task<> Close(std::shared_ptr<ShardFeed> self);
  // The page must begin at or before resolved(). Returns how many watchers it concerns.
  std::size_t Accept(SharedPage page);

  const World world_;
  const GroupId group_;
  // Encoded.
  const std::string start_;
  const std::string end_;

  WatcherIndex watchers_;
  WatcherSet waiting_;
  // Absent until the first watcher is added.
  std::optional<Interest> interest_;
  // Rises when the interest grows, which makes the reads in flight useless.
  std::uint64_t generation_ = 0;
  bool lost_watchers_ = false;

  Timestamp resolved_;
  Timestamp wanted_;
  std::optional<Due> due_;
  bool confirmed_ = false;
  bool closing_ = false;
  // An intent has ended the tail read, which the next closing read starts again.
  bool tail_blocked_ = false;
  bool retired_ = false;
};

}  // namespace flotilla
