// The server's side of the WebSocket protocol (RFC 6455), without extensions and without I/O.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace flotilla {

enum class WebSocketOpcode : std::uint8_t {
  kContinuation = 0,
  kText = 1,
  kBinary = 2,
  kClose = 8,
  kPing = 9,
  kPong = 10,
};

enum class WebSocketClosure : std::uint16_t {
  kNormal = 1000,
  kProtocolError = 1002,
  kMessageTooBig = 1009,
};

// The HTTP response that accepts a client's Sec-WebSocket-Key. `subprotocol` may be empty.
std::string WebSocketHandshake(std::string_view key, std::string_view subprotocol);
std::string WebSocketFrame(WebSocketOpcode opcode, std::string_view payload);
std::string WebSocketCloseFrame(WebSocketClosure code);

// Assembles the messages of a client, and responds to its control frames.
class WebSocketReader {
 public:
  explicit WebSocketReader(std::size_t message_bytes_max) : message_bytes_max_(message_bytes_max) {}

  // Removes whole frames from the front of `input` until a message is complete, and returns that.
  // Appends the responses to control frames to `output`.
  std::optional<std::string> Next(std::string& input, std::string& output);
  // Whether it has appended a close frame, because of the client's or of an error.
  bool closed() const { return closed_; }

 private:
  struct Frame;

  // Empty if the frame is not complete, or is refused.
  std::optional<Frame> TakeFrame(std::string_view& input, std::string& output);
  void Close(WebSocketClosure code, std::string& output);

  const std::size_t message_bytes_max_;
  // The fragments so far; empty between messages.
  std::optional<std::string> message_;
  bool closed_ = false;
};

}  // namespace flotilla
