// Dispatcher: carries calls to the cluster and their responses back. It routes, batches and
// retries.
//
//   Submit ──▶ CallTracker ──▶ SendQueue ──▶ batch ──▶ ConnectionPool ──▶ node
//                   ▲              ▲                         │
//                   │     Routes, TopologyWatcher            │
//                   └───────────── retry ◀─────────────── responses ──▶ callbacks
//
// Batches form by themselves. A call that finds a connection with nothing in flight is sent
// immediately, alone if need be. Calls that arrive during a send, or while callbacks run, share the
// next batch. While many calls are in flight, new ones wait briefly for a larger batch (pace.h).
//
// Any thread may call it. A call does not hop between threads: the submitting thread sends, and the
// connection's thread runs the callbacks. Timeouts are handled on a strand.
//
// Invariants:
// - One mutex guards the dispatcher and all its parts. It is never held during a send or a
// callback.
// - A call that a thread is sending does not end, and its connection keeps its stream.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "base/mutex.h"
#include "base/random.h"
#include "base/status.h"
#include "client/connection.h"
#include "client/internal/call/call.h"
#include "client/internal/call/call_tracker.h"
#include "client/internal/call/session.h"
#include "client/internal/dispatch/cond_var.h"
#include "client/internal/policy/window.h"
#include "client/internal/routing/replica_choice.h"
#include "client/internal/routing/routes.h"
#include "client/internal/routing/send_queue.h"
#include "client/internal/routing/topology_watcher.h"
#include "client/internal/transport/alarm.h"
#include "client/internal/transport/connection_pool.h"
#include "client/internal/transport/pooled_connection.h"
#include "client/options.h"

namespace flotilla::client {

// All that the library touches; everything outlives the client.
struct ClientWorld {
  Executor* executor = nullptr;
  Clock* clock = nullptr;
  Connector* connector = nullptr;
  // Draws the client's id, back-offs and the first node to ask.
  std::uint64_t seed = 1;
};

// A std::shared_ptr must own it. Timers and connections may outlive it, and hold weak pointers.
class Dispatcher final : public std::enable_shared_from_this<Dispatcher>,
                         public Alarm::Listener,
                         public PooledConnection::Listener,
                         public TopologyWatcher::Listener {
 public:
  enum class Admission : std::uint8_t {
    kBounded,  // beyond `outstanding_max` the call ends with OVERLOADED
    kAlways,   // the caller waits for this very call, which bounds the calls
  };

  Dispatcher(const ClientOptions& options, const ClientWorld& world);

  // Takes the call. Its callback runs exactly once, within this function if the call is refused. A
  // `timeout` of zero means the default.
  void Submit(std::unique_ptr<Call> call, Duration timeout, Admission admission);

  // Ends every call (CANCELLED, or OUTCOME_UNKNOWN for writes that were sent) and closes every
  // connection. No callback runs after it has returned. Not from a callback. Idempotent.
  void Shutdown();

  const std::shared_ptr<Session>& session() const { return session_; }

  // Returns the address of the leader of the key's shard, or an empty string if it is not known.
  std::string LeaderOf(std::string_view keyspace, std::string_view key);
  // The node at `address` has named the group's leader.
  void HeardOfLeader(const std::string& address, GroupId group, NodeId leader);

 private:
  using Calls = std::vector<std::unique_ptr<Call>>;
  using Connections = ConnectionPool::Connections;

  // ---- dispatcher.cc: events, and the end of an attempt -----------------------------------------
  void OnAlarm(MonoTime set_for) override;
  void OnConnected(PooledConnection& connection, Timestamp newest) override;
  void OnSent(PooledConnection& connection) override;
  void OnResponses(PooledConnection& connection, v1::PipelineResponse& responses) override;
  void OnClosed(PooledConnection& connection, const Status& status) override;
  void OnDirectory(const v1::WatchDirectoryResponse& change) override;
  void OnDirectoryClosed(const Status& status) override;
  void OnMembers(const StatusOr<std::vector<MemberAddress>>& members) override;

  // Moves the calls that succeeded to `succeeded`. They point into `responses`.
  void MatchResponses(PooledConnection& connection, v1::PipelineResponse& responses, MonoTime now,
                      Calls& succeeded) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void ExpireCalls(MonoTime now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void ExpireConnections(MonoTime now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Removes a connection that is closed or closing, and retries its calls.
  void FailConnection(PooledConnection& connection, const Status& status)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Ends or retries a call whose response is an error.
  void FailAttempt(Call* call, const Status& error, MonoTime now)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Retry(Call* call, bool immediately, MonoTime now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Takes the call off its connection, if it is in flight.
  void Detach(Call* call) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void FailCall(Call* call, const Status& error) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  // ---- dispatch.cc: from the send queue to the wire ---------------------------------------------
  // Sends what can be sent and runs the callbacks of failed calls, until neither is left. Called
  // after every event that may allow either. It releases the mutex in between.
  void Drive() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  Connections PrepareBatches(MonoTime now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void RouteCalls(MonoTime now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Chooses the address for a read that any replica may serve. `group` is zero if it is not known.
  std::optional<std::string> ChooseReplica(GroupId group, MonoTime now)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // No address is usable: waits, or fails the unrouted calls, as the options say.
  void HandleNoRoute(MonoTime now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Reconnects to failed addresses, so that calls may go there again. With `untried`, it also
  // connects to members that it has never been connected to.
  void Redial(MonoTime now, bool untried = false) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Returns true if the `waiting` calls are to wait for a larger batch, and then sets the alarm.
  bool DelayBatch(const PooledConnection& connection, std::size_t waiting, MonoTime now)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Moves calls into the connection's batch. Returns false if none could be sent.
  bool FillBatch(PooledConnection& connection, SendQueue::Ids& ids, MonoTime now)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const ClientOptions options_;
  Clock* const clock_;
  const std::shared_ptr<Session> session_ = std::make_shared<Session>();

  Mutex mutex_;
  Alarm alarm_ ABSL_GUARDED_BY(mutex_);
  Random random_ ABSL_GUARDED_BY(mutex_);
  Routes routes_ ABSL_GUARDED_BY(mutex_);
  ReplicaChoice replica_choice_ ABSL_GUARDED_BY(mutex_);
  TopologyWatcher topology_ ABSL_GUARDED_BY(mutex_);
  SendQueue queue_ ABSL_GUARDED_BY(mutex_);
  CallTracker calls_ ABSL_GUARDED_BY(mutex_);
  ConnectionPool pool_ ABSL_GUARDED_BY(mutex_);
  Window window_ ABSL_GUARDED_BY(mutex_);
  // Their callbacks run once the mutex is released.
  Calls failed_ ABSL_GUARDED_BY(mutex_);
  // Threads that are running callbacks. Nothing is sent until they call Drive() afterwards.
  int corked_ ABSL_GUARDED_BY(mutex_) = 0;
  // Threads that have released the mutex to send or to run callbacks.
  int busy_ ABSL_GUARDED_BY(mutex_) = 0;
  bool stopping_ ABSL_GUARDED_BY(mutex_) = false;
  bool shut_down_ ABSL_GUARDED_BY(mutex_) = false;
  CondVar idle_ ABSL_GUARDED_BY(mutex_);       // `busy_` fell to zero, or `shut_down_` was set
  CondVar send_done_ ABSL_GUARDED_BY(mutex_);  // the `senders` of some connection fell
};

}  // namespace flotilla::client
