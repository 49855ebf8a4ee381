// TlsRelay: makes the TLS handshakes of a port. It passes connections of HTTP/2 on with their TLS
// session, and relays those of HTTP/1 to a plaintext socket.
//
// Any thread. The functions of `Servers` run on the relay's thread.
#pragma once

#include <atomic>
#include <cstddef>
#include <functional>
#include <string>

#include "server/net/client_socket.h"
#include "server/net/open_count.h"
#include "server/net/remote_client.h"
#include "server/net/server_tls.h"
#include "server/net/socket_loop.h"

namespace flotilla {

class TlsRelay {
 public:
  struct Servers {
    // It takes over the descriptor.
    std::function<void(int descriptor, const RemoteClient& client)> http1;
    // Without it, the relay does not offer HTTP/2. `received` has been read already.
    std::function<void(ClientSocket socket, std::string received)> http2 = nullptr;
  };

  // `tls` outlives it. Call Stop(), and stop the executor, before destroying it.
  TlsRelay(ServerTls* tls, Executor& executor, const Clock* clock)
      : tls_(tls), loop_("relay", executor, clock) {}

  // Takes over the descriptor.
  void Add(int descriptor, Servers servers);
  // Blocks until the servers have closed their connections and the clients have been sent
  // everything, or for `patience`.
  void AwaitDisconnects(Duration patience) { relayed_.AwaitNone(patience); }
  // Closes the connections that it has not passed on.
  void Stop() { loop_.Stop(); }

 private:
  class Connection;

  ServerTls* const tls_;
  // The connections that have no server yet.
  std::atomic<std::size_t> starting_ = 0;
  OpenCount relayed_;
  // It comes last, because its pumps use the rest.
  SocketLoop loop_;
};

}  // namespace flotilla
