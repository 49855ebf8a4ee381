// WatchSession: one stream of Watches.Watch, without its wire.
//
// Each part of a client's watch is a watch of its own in the node's Feeds. Any thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <unordered_map>
#include <vector>

#include "base/clock.h"
#include "base/function.h"
#include "base/mutex.h"
#include "server/auth/caller.h"
#include "server/v1/codec/keyspace_names.h"
#include "server/v1/codec/watch_responses.h"
#include "server/v1/session/watch_backlog.h"
#include "shard/api/feeds.h"
#include "shard/api/gateway.h"

namespace flotilla {

class WatchSession final : public WatchSink, public std::enable_shared_from_this<WatchSession> {
 public:
  // Its methods are called one at a time, and never after Close(). They must not block, or call the
  // session.
  class Wire {
   public:
    virtual ~Wire() = default;
    // The messages are from WatchResponses::Take(). They are one portion; report it to Consumed()
    // once it is written.
    virtual void Send(std::vector<std::string> messages) = 0;
    // Ends the stream after the messages that were sent.
    virtual void End(const Status& error) = 0;
    // See WatchSink.
    virtual std::uint64_t WriteInFlight() { return 0; }
    virtual void Disconnect() {}
  };
  // The pointers outlive the session's use.
  struct World {
    Feeds* feeds = nullptr;
    Gateway* gateway = nullptr;
    const Clock* clock = nullptr;
    // See Node::cluster_id().
    std::function<ClusterId()> cluster_id;
    // Null if every request is allowed.
    std::shared_ptr<auth::Caller> caller = nullptr;
  };

  // It must be owned by a shared pointer, and lives until Close().
  WatchSession(World world, Wire* wire) : world_(std::move(world)), wire_(wire) {}

  // Pass the next request only after `done`, which runs on any thread.
  void OnRequest(v1::WatchRequest request, Closure done);
  void Consumed(std::size_t portions);
  // Ends the watches that the caller may no longer read.
  void ReviewRights();
  void Close();

  void OnUpdates(std::vector<WatchUpdate> updates, std::size_t bytes) override;
  std::uint64_t WriteInFlight() override;
  void Disconnect() override;

 private:
  struct Watch {
    std::uint64_t id = 0;
    // What the caller must be able to read.
    std::string keyspace;
    std::string start;
    std::string end;
    std::uint32_t parts = 0;
    bool previous_values = false;
    // The parts that have yet to report their start. It is 1 if they all have the same.
    std::uint32_t starting = 0;
    // Null once it has been sent.
    std::unique_ptr<v1::WatchCreated> created;
    KeyspaceMeters::WatchSlot slot;
  };
  // By the Feeds id of the first part. Those of the others follow it.
  using Watches = std::map<std::uint64_t, Watch>;

  // `refreshed` is the error for a keyspace that is still unknown or different, unless it is OK.
  // It takes `done` if the next request has to wait.
  void Handle(v1::WatchRequest& request, const Status& refreshed, Closure& done);
  // Sends as much of the backlog as the wire takes.
  void Deliver() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  Status Create(v1::WatchCreate& create, const auth::Permit& permit, KeyspaceNames& names,
                std::vector<WatchSpec>& specs) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Forward(const WatchUpdate& update, const auth::Permit& permit, WatchResponses& out)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  static void NoteStart(Watch& watch, std::uint32_t part, const WatchUpdate& update,
                        WatchResponses& out);
  void Review(const auth::Permit& permit, WatchResponses& out)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Remove(Watches::iterator watch) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Passes on the messages and the removals that have gathered, and ends the stream if `end_` is
  // set.
  void Flush(WatchResponses& out, WatchBacklog::Weight weight = {})
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const World world_;

  Mutex mutex_;
  // Null once the stream has ended.
  Wire* wire_ ABSL_GUARDED_BY(mutex_);
  // It holds this session. Null before the first request and after the end.
  std::unique_ptr<WatchStream> stream_ ABSL_GUARDED_BY(mutex_);
  WatchBacklog backlog_ ABSL_GUARDED_BY(mutex_);
  // The `done` of the last request, while the backlog is full.
  Closure request_done_ ABSL_GUARDED_BY(mutex_);
  Watches watches_ ABSL_GUARDED_BY(mutex_);
  // From the client's id to the key in `watches_`.
  std::unordered_map<std::uint64_t, std::uint64_t> by_client_id_ ABSL_GUARDED_BY(mutex_);
  std::uint64_t next_id_ ABSL_GUARDED_BY(mutex_) = 1;
  std::vector<std::uint64_t> removed_ ABSL_GUARDED_BY(mutex_);
  std::size_t parts_ ABSL_GUARDED_BY(mutex_) = 0;
  std::uint64_t losses_reviewed_ ABSL_GUARDED_BY(mutex_) = 0;
  Status end_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
