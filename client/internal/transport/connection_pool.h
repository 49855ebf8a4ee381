// ConnectionPool: a client's connections by address. It opens them on demand, counts the requests
// in flight, and finds connections that are stalled or idle.
//
// Not synchronized: its owner's mutex guards it and its connections.
//
// Invariants:
// - No connection in the pool is down, and an address has at most `max_pool_size` of them.
// - in_flight() is the sum over all connections.
// - The alarm rings by the time that a connection can time out. Its listener calls CheckTimeouts().
#pragma once

#include <absl/functional/function_ref.h>

#include <cstddef>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/status.h"
#include "client/connection.h"
#include "client/internal/policy/patience.h"
#include "client/internal/transport/alarm.h"
#include "client/internal/transport/pooled_connection.h"
#include "client/options.h"

namespace flotilla::client {

class ConnectionPool {
 public:
  using Connections = std::vector<std::shared_ptr<PooledConnection>>;
  using ListenerSource = std::function<std::weak_ptr<PooledConnection::Listener>()>;

  // The pointers outlive the pool. `listener` is called for each new connection.
  ConnectionPool(const ClientOptions* options, Connector* connector, Alarm* alarm,
                 ListenerSource listener);

  std::size_t in_flight() const { return in_flight_; }
  std::size_t InFlightTo(const std::string& address) const;

  // Opens a connection to the address unless there is one. Returns true if one is up.
  bool EnsureConnection(const std::string& address, MonoTime now);
  // Returns a connection that is ready to send, or null. Opens a new one if the `backlog` of
  // waiting requests justifies it.
  std::shared_ptr<PooledConnection> Acquire(const std::string& address, std::size_t backlog,
                                            MonoTime now);
  // Counts the requests of the connection's batch as in flight, and calls BeginSend().
  void BeginBatch(PooledConnection& connection, std::size_t requests, std::size_t bytes,
                  MonoTime now);
  // Returns the connections that are to send a probe, with BeginSend() called. A probe is an empty
  // batch, to which any live node responds immediately.
  Connections BeginProbes();
  // A request of this size is no longer in flight.
  void EndRequest(PooledConnection& connection, std::size_t bytes);

  void OnConnected(PooledConnection& connection, MonoTime now);
  // A message has arrived on the connection.
  void OnHeard(PooledConnection& connection, MonoTime now);
  // A message responded to requests of `bytes` in total, and to the oldest of them after `slowest`.
  void RecordLatency(PooledConnection& connection, Duration slowest, std::size_t bytes);

  struct Timeouts {
    struct Expired {
      std::shared_ptr<PooledConnection> connection;
      Status error;  // OK if the connection is only idle
    };
    // The caller closes and removes these.
    std::vector<Expired> expired;
    // A node is silent, and there is no other to turn to.
    bool needs_alternative = false;
  };
  // `has_alternative` says whether requests could go to some other node than the given one.
  Timeouts CheckTimeouts(MonoTime now, absl::FunctionRef<bool(const std::string&)> has_alternative);

  // Marks the connection as down and forgets it. The caller must hold a reference to it.
  void Remove(PooledConnection& connection);
  // Closes and forgets all connections. No thread may be sending.
  void CloseAll();

 private:
  void Open(const std::string& address, MonoTime now);
  // Returns how long the connection may be silent if there is no other node to turn to. Queues a
  // probe once the ordinary `timeout` has passed.
  Duration ProbeLastNode(const std::shared_ptr<PooledConnection>& connection, Duration timeout,
                         MonoTime now);

  const ClientOptions* const options_;
  Connector* const connector_;
  Alarm* const alarm_;
  const ListenerSource listener_;
  std::map<std::string, Connections> by_address_;  // oldest first
  Connections to_probe_;
  std::size_t in_flight_ = 0;
  Patience stall_timeout_;
};

}  // namespace flotilla::client
