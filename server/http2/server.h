// Server: serves gRPC, and other requests through a server of HTTP/1, on HTTP/2 connections.
//
// Any thread. Call Stop(), and stop the executor, before destroying it.
#pragma once

#include <atomic>
#include <cstddef>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "base/executor.h"
#include "base/mutex.h"
#include "server/http2/connection.h"
#include "server/net/open_count.h"

namespace flotilla::http2 {

class Server {
 public:
  struct Options {
    std::size_t threads = 1;
    // See BufferBudget.
    std::size_t buffer_bytes_max = 0;
    MemoryPressure pressure;
    GrpcOptions grpc;
    BridgedBodies bodies;
  };

  Server(Options options, Executor& executor, const Clock* clock);

  // `received` has been read from the socket already.
  void Accept(const Service& service, ClientSocket socket, std::string received);
  // Tells all clients to go elsewhere, and refuses new connections.
  void GoAway();
  // Blocks until no connection is left, or for `patience`. Call GoAway() first.
  void AwaitDisconnects(Duration patience) { open_.AwaitNone(patience); }
  // Closes all connections.
  void Stop();

 private:
  class Pump;

  void Remove(const std::shared_ptr<Connection>& connection);

  const Options options_;
  BufferBudget budget_;
  const std::unique_ptr<Strand> inflater_;
  Mutex mutex_;
  std::set<std::shared_ptr<Connection>> connections_ ABSL_GUARDED_BY(mutex_);
  bool going_away_ ABSL_GUARDED_BY(mutex_) = false;
  OpenCount open_;
  std::atomic<std::size_t> accepted_ = 0;
  // They come last, because their pumps use the rest.
  std::vector<std::unique_ptr<SocketLoop>> loops_;
};

}  // namespace flotilla::http2
