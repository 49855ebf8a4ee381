// Watch: the changes of a key, a prefix, a range or a keyspace, in order (docs/watches.md).
//
//   ASSIGN_OR_RETURN(const auto watch, Watch::Open(client_options, {.prefix = "config/"}));
//   for (;;) {
//     ASSIGN_OR_RETURN(const WatchBatch batch, watch->Next());
//     for (const WatchEvent& event : batch.events) Apply(event);
//   }
//
// When its node fails or falls silent, a watch resumes at another node, without gaps or
// duplicates. It has no thread and reads only within Next(). Apart from gRPC's flow-control window,
// it buffers one response and the incomplete transaction of each part.
//
// One thread at a time may use a watch. Any thread may call Cancel().
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/status.h"
#include "base/types.h"
#include "client/options.h"

namespace flotilla::client {

class BlockingWorld;

// A range of keys whose events are ordered, and how far they have been delivered.
struct WatchPart {
  // Inclusive and exclusive. Empty: the keyspace's ends.
  std::string start = {};
  std::string end = {};
  // The slots of a hash keyspace. Both are 0 in a range keyspace.
  std::uint32_t first_slot = 0;
  std::uint32_t past_last_slot = 0;
  // All events up to this timestamp have been delivered.
  Timestamp checkpoint = {};
  // If present, the snapshot at `checkpoint` has been delivered only for the keys before this one.
  std::optional<std::string> snapshot_from = {};
  // Identifies the cluster and the keyspace. Resuming in another cluster, or in a later keyspace of
  // the same name, fails with TIMESTAMP_TOO_OLD. 0 skips that check.
  std::uint64_t origin = 0;
};

struct WatchOptions {
  // One key, a prefix, or a range with an inclusive start and an exclusive end. If all are empty,
  // the whole keyspace is watched.
  std::string key = {};
  std::string prefix = {};
  std::string start = {};
  std::string end = {};
  // Reports the changes after this timestamp. Zero: after now, which includes every write that
  // begins after Open() has returned.
  Timestamp after = {};
  // Events carry the value that the key had before.
  bool previous_values = false;
  // The watch begins with the keys that exist at its start timestamp.
  bool snapshot = false;
  // Each shard is a part of its own, and no part waits for another. Events are then ordered, and
  // transactions whole, only within a part.
  bool per_shard = false;
  // Next() also returns batches without events, which only advance a checkpoint.
  bool checkpoints = false;
  // How often the node sends a checkpoint while there are no events: 1 s to 1 hour. The watch
  // leaves a node that has been silent for three intervals.
  Duration checkpoint_interval = std::chrono::seconds(1);
  // Continues from the position() of an earlier watch on the same keys. With it, `after`,
  // `snapshot` and `per_shard` are ignored.
  std::vector<WatchPart> resume = {};
  // A stop request has the effect of Cancel(), and also ends Open().
  std::stop_token stop = {};
  // Called within Next() with the cause, each time before the watch resumes.
  std::function<void(const Status&)> on_interruption = nullptr;
};

struct WatchEvent {
  enum class Kind : std::uint8_t { kPut, kDeleted, kExpired };

  Kind kind = Kind::kPut;
  std::string key = {};
  // Only of a put.
  std::string value = {};
  // The commit timestamp, which is the key's version after a put.
  Timestamp timestamp = {};
  Expiry expires_at = {};
  // With WatchOptions::previous_values, if the key existed.
  std::optional<std::string> previous_value = {};
  Timestamp previous_version = {};
};

// Events of one part, ordered by timestamp. A batch never ends within a transaction.
struct WatchBatch {
  // An index into Watch::position().
  std::size_t part = 0;
  std::vector<WatchEvent> events = {};
  // No later change in this part has this timestamp or an earlier one.
  Timestamp checkpoint = {};
  // The events are rows of the snapshot, in key order. Their timestamps are the keys' versions.
  bool snapshot = false;
  // This batch, which may be empty, completes the part's snapshot.
  bool snapshot_complete = false;
};

class Watch {
 public:
  // Starts a watch in `client.keyspace`, on a connection of its own. It returns once a node has
  // accepted the watch, or fails within `client.timeout`.
  static StatusOr<std::unique_ptr<Watch>> Open(const ClientOptions& client, WatchOptions options);
  // The same in the simulator's world.
  static StatusOr<std::unique_ptr<Watch>> OpenIn(std::shared_ptr<BlockingWorld> world,
                                                 const ClientOptions& client, WatchOptions options);

  ~Watch();
  Watch(const Watch&) = delete;
  Watch& operator=(const Watch&) = delete;

  // Blocks until the next batch, for however long the cluster is unavailable. An error is
  // permanent, and later calls repeat it: CANCELLED, TIMESTAMP_TOO_OLD if the watch has fallen
  // behind the keyspace's retention, KEYSPACE_NOT_FOUND, PERMISSION_DENIED or UNAUTHENTICATED.
  StatusOr<WatchBatch> Next();

  // Makes the current and all later calls of Next() return CANCELLED.
  void Cancel();

  // The position after the batches that Next() has returned, for WatchOptions::resume.
  const std::vector<WatchPart>& position() const;

 private:
  class State;
  explicit Watch(std::unique_ptr<State> state);

  const std::unique_ptr<State> state_;
};

}  // namespace flotilla::client
