// Feeds: the watches that a node serves. node/feed/README.md explains how.
//
// A watch reports every change of its keys after its start timestamp exactly once, in the order of
// timestamps, and never divides the changes of one timestamp between updates.
//
// All methods may be called from any thread, and do not block.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/clock.h"
#include "base/status.h"
#include "base/types.h"
#include "kv/types/changes.h"
#include "kv/types/request.h"

namespace flotilla {

// The simulator lowers these, to reach them with little data.
struct FeedOptions {
  // A stream with this much unconsumed gets no further changes.
  std::size_t window_bytes = 4 << 20;
  // A watcher with more changes queued leaves the live feeds, and catches up on its own.
  std::size_t queue_bytes = 8 << 20;
  // The pages of a shard's feed, of a watcher that catches up, and of a snapshot.
  std::uint64_t live_page_bytes = 4 << 20;
  std::uint64_t catch_up_page_bytes = 8 << 20;
  std::uint32_t snapshot_page_rows = 1000;
  // For all changes that the node holds. Windows and pages shrink as half of it fills. Beyond that,
  // slow watchers leave the live feeds, and beyond all of it every watcher with a queue does.
  // The copies that streams encode have a budget of the same size.
  std::size_t memory_bytes = 256 << 20;
  // The number of strands that serve watches.
  std::size_t lanes = 1;
};

struct WatchRange {
  kv::KeyspaceId keyspace = kv::kDefaultKeyspace;
  // User keys. The end is exclusive, and empty for the keyspace's end.
  std::string start = {};
  std::string end = {};
  // Only a hash keyspace has slots.
  std::uint32_t first_slot = 0;
  std::uint32_t past_last_slot = kv::kSlots;

  static WatchRange OfKey(kv::KeyspaceId keyspace, const std::string& key) {
    return {.keyspace = keyspace, .start = key, .end = key + '\0'};
  }
};

struct WatchSpec {
  // Unique within the stream, and not used again.
  std::uint64_t id = 0;
  // Not empty.
  WatchRange range = {};
  // The start timestamp. Zero starts now.
  Timestamp after = {};
  bool previous_values = false;
  // If present, the watch begins with a snapshot of its keys from this one on.
  std::optional<std::string> snapshot_from = {};
  // How often it gets a checkpoint while it has no events. The resolution is one second.
  Duration checkpoint_interval = std::chrono::seconds(5);
  // Without the oracle it does not fail. It gets what this node's replicas have, and then waits.
  bool outlasts_outages = false;
  // The caller has just missed the oracle, so that replay comes first.
  bool in_outage = false;
};

// Keys expire while the cluster is down, so a watch can have a checkpoint in a TimestampGap. It
// gets a reserved counter, which distinguishes it from the positions of an abandoned history. The
// largest counter would not do: every history has it before the start of a millisecond.
inline Timestamp GapCheckpointFor(Timestamp position) {
  constexpr std::uint64_t kLargestCounter = (std::uint64_t{1} << kTimestampCounterBits) - 1;
  return Timestamp(position.value() | kLargestCounter).Previous();
}

struct WatchUpdate {
  enum class Kind : std::uint8_t {
    // The first update, unless the watch fails. `checkpoint` is the start timestamp. If the watch
    // starts now, it reports every write that begins after this update.
    kCreated,
    // `changes` are the next rows at the start timestamp, as puts at their versions. The snapshot
    // continues at `snapshot_from`, or is complete if that is absent.
    kSnapshot,
    // All further changes up to `checkpoint`. There may be none.
    kChanges,
    // The last update: TIMESTAMP_TOO_OLD, KEYSPACE_NOT_FOUND, BAD_REQUEST for a start in the
    // future, VERSION_MISMATCH, BATCH_TOO_LARGE for more than 256 MiB at one timestamp, or an error
    // after which the watch can be resumed, such as NODE_STOPPING.
    kFailed,
  };

  std::uint64_t id = 0;
  Kind kind = Kind::kChanges;
  // Watches share the changes, which may therefore have previous values that were not requested.
  std::vector<std::shared_ptr<const kv::Change>> changes = {};
  Timestamp checkpoint = {};
  std::optional<std::string> snapshot_from = {};
  Status error = {};
  // The timestamp of the last change that lies in a gap, or zero.
  Timestamp last_in_gap = {};
};

class WatchSink {
 public:
  virtual ~WatchSink() = default;
  // It is called for one stream at a time, in order, and must not block. Pass `bytes` to
  // WatchStream::Consumed() once the updates have left the node.
  virtual void OnUpdates(std::vector<WatchUpdate> updates, std::size_t bytes) = 0;

  // For sinks that write to a client, which may not read. Any thread may call these two.
  // A number that identifies the write in flight, or zero.
  virtual std::uint64_t WriteInFlight() { return 0; }
  // Closes the client's connection.
  virtual void Disconnect() {}
  // The streams of a tenant get only a fair share of the node's memory and reads. It never changes.
  virtual std::string_view tenant() const { return {}; }
};

// Watches that share a sink and its flow control. Destroying it ends them; the sink may still be
// called for a moment. It must not outlive the node.
class WatchStream {
 public:
  virtual ~WatchStream() = default;
  virtual void Add(std::vector<WatchSpec> watches) = 0;
  virtual void Remove(std::vector<std::uint64_t> ids) = 0;
  // Each of these watches gets a checkpoint at or after `at` as soon as its shards allow. The
  // oracle must have issued `at`.
  virtual void RequestCheckpoint(std::vector<std::uint64_t> ids, Timestamp at) = 0;
  // While a few megabytes are not consumed, the stream gets no further changes.
  virtual void Consumed(std::size_t bytes) = 0;
};

struct FeedStats {
  std::uint64_t watches = 0;
  // Those that read on their own, because they are behind the live feed.
  std::uint64_t catching_up = 0;
  // The shards whose changes this node follows.
  std::uint64_t shards = 0;
  std::uint64_t queued_bytes = 0;
  // Counters.
  std::uint64_t events = 0;
  std::uint64_t fell_behind = 0;
  // How long the shard that is furthest behind has been overdue. The group is zero if none is.
  Duration lag{0};
  GroupId blocking_group = {};
};

class Feeds {
 public:
  virtual ~Feeds() = default;
  virtual std::unique_ptr<WatchStream> Open(std::shared_ptr<WatchSink> sink) = 0;
  // Divides the range where its shards now end. The result is never empty.
  virtual std::vector<WatchRange> Partition(const WatchRange& range) const = 0;
  // At most a second old.
  virtual FeedStats stats() const = 0;
};

}  // namespace flotilla
