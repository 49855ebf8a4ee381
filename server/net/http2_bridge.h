// Serves HTTP/2 in front of a server that speaks only HTTP/1. Each stream becomes a connection to
// that server.
#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <string_view>

#include "server/net/socket_loop.h"

namespace flotilla {

struct BridgedBodies {
  // A longer body is left out, and the request gets a length that the server will refuse.
  std::size_t bytes_max = 0;
  // Whether the server responds to a POST to this target while its body arrives. Optional.
  bool (*is_duplex)(std::string_view target) = nullptr;
};

// A request is passed on once it is complete. A duplex one of unknown length is passed on as it
// arrives, in chunks and with this header. Its response must have no chunks.
inline constexpr char kBridgedHeader[] = "flotilla-bridged";

// `client` carries the frames. `connect` takes over the server's end of each new connection. `loop`
// outlives the pump.
std::unique_ptr<SocketLoop::Pump> NewHttp2Bridge(SocketLoop* loop, Socket client,
                                                 BridgedBodies bodies,
                                                 std::function<void(int descriptor)> connect);

}  // namespace flotilla
