// TlsRelay: terminates TLS for the servers behind a port, and passes them each connection as a
// plaintext socket. Only the first request shows whether a client of HTTP/2 uses gRPC.
//
// Any thread. The functions of `Servers` run on the relay's thread.
#pragma once

#include <atomic>
#include <cstddef>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "server/net/http2_bridge.h"
#include "server/net/remote_client.h"
#include "server/net/server_tls.h"
#include "server/net/socket_loop.h"

namespace flotilla {

class TlsRelay {
 public:
  // The functions take over the descriptor.
  struct Servers {
    std::function<void(int descriptor, const RemoteClient& client)> http1;
    // Without it, the relay does not offer HTTP/2. Use Find() to identify the client of a call.
    std::function<void(int descriptor)> grpc = nullptr;
    // What `http1` accepts.
    BridgedBodies bodies = {};
  };

  // `tls` outlives it. Call Stop(), and stop the executor, before destroying it.
  TlsRelay(ServerTls* tls, Executor& executor, const Clock* clock)
      : tls_(tls), loop_(executor, clock) {}

  // Takes over the descriptor.
  void Add(int descriptor, Servers servers);
  // The client behind the address that gRPC reports, if that connection is relayed.
  std::optional<RemoteClient> Find(const std::string& address) const;
  // Closes all connections.
  void Stop() { loop_.Stop(); }

 private:
  class Connection;

  ServerTls* const tls_;
  // The connections that have no server yet.
  std::atomic<std::size_t> starting_ = 0;
  mutable Mutex mutex_;
  std::map<std::string, RemoteClient> grpc_clients_ ABSL_GUARDED_BY(mutex_);
  // It comes last, because its pumps use the rest.
  SocketLoop loop_;
};

}  // namespace flotilla
