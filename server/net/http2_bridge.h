// Serves HTTP/2 in front of a server that speaks only HTTP/1. Each stream becomes a connection to
// that server.
#pragma once

#include <cstddef>
#include <functional>
#include <memory>

#include "server/net/socket_loop.h"

namespace flotilla {

// `client` carries the frames. `connect` takes over the server's end of each new connection. A
// request is passed on once it is complete; one whose body exceeds `body_bytes_max` is passed on
// without it, and with a length that the server will refuse. `loop` outlives the pump.
std::unique_ptr<SocketLoop::Pump> NewHttp2Bridge(SocketLoop* loop, Socket client,
                                                 std::size_t body_bytes_max,
                                                 std::function<void(int descriptor)> connect);

}  // namespace flotilla
