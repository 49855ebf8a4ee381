// FirstRequest: finds the protocol of a connection from its first bytes, and holds them back until
// it knows. Pure state.
//
// A gRPC client sends no request before it has the server's settings. So this class responds with
// empty settings, and removes the client's acknowledgment of them, which the real server does not
// expect.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace flotilla {

class FirstRequest {
 public:
  enum class Protocol : std::uint8_t { kHttp1, kHttp2, kGrpc };

  // Takes bytes from the client, and appends to what the client and the real server are to get.
  void Add(std::string_view bytes, std::string& to_client, std::string& to_server);
  // Decides without a request. Only gRPC's clients connect long before they have one.
  void StopWaiting();
  std::optional<Protocol> protocol() const { return protocol_; }

 private:
  // Consumes the header of the next frame, and as much of its payload as it can.
  bool TakeFrame(std::string& to_server);

  std::optional<Protocol> protocol_;
  std::string unread_;
  bool greeted_ = false;
  bool acknowledged_ = false;
  // The part of the current frame's payload that has not arrived. It passes unread.
  std::size_t passing_bytes_ = 0;
  std::string header_block_;
};

}  // namespace flotilla
