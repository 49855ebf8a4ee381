// Bridge: passes the HTTP/2 streams of one connection to a server that speaks only HTTP/1. Each
// stream becomes a connection to that server.
//
// Not thread-safe. It must outlive its streams.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string_view>
#include <utility>

#include "server/http2/session.h"
#include "server/net/socket_loop.h"

namespace flotilla::http2 {

struct BridgedBodies {
  // A longer body is left out, and the request gets a length that the server will refuse.
  std::size_t bytes_max = 0;
  // Whether the server responds to a POST to this target while its body arrives. Optional.
  bool (*is_duplex)(std::string_view target) = nullptr;
};

// A request is passed on once it is complete. A POST of unknown length is complete with its first
// JSON object, unless it is duplex. Then it is passed on as it arrives, in chunks and with this
// header, and its response must have no chunks.
inline constexpr char kBridgedHeader[] = "flotilla-bridged";

class Bridge {
 public:
  // `connect` takes over the server's end of a new connection. Poll() must run whenever the other
  // end has changed.
  using Connect = std::function<void(const Socket& own, int other)>;

  Bridge(BridgedBodies bodies, Connect connect) : bodies_(bodies), connect_(std::move(connect)) {}

  std::unique_ptr<Stream> Open(Stream::Place place, const Fields& request);
  // Exchanges bytes with the server. Returns whether it has moved any.
  bool Poll();
  bool has_streams() const { return !streams_.empty(); }

 private:
  class BridgedStream;

  const BridgedBodies bodies_;
  const Connect connect_;
  // By id, which is the order of their arrival.
  std::map<std::int32_t, BridgedStream*> streams_;
  // The calls that have a connection to the server, except for streams.
  std::size_t running_calls_ = 0;
};

}  // namespace flotilla::http2
