#include "server/net/web_socket.h"

#include <fmt/format.h>
#include <openssl/sha.h>

#include <utility>

#include "absl/strings/escaping.h"

namespace flotilla {
namespace {

constexpr unsigned kFinalFrameBit = 0x80;
constexpr unsigned kMaskedFrameBit = 0x80;
constexpr std::size_t kFrameMaskBytes = 4;
// Longer payloads have a marker in place of their length, which follows in 2 or 8 bytes.
constexpr std::size_t kShortPayloadBytesMax = 125;
constexpr unsigned kLengthIn2Bytes = 126;
constexpr unsigned kLengthIn8Bytes = 127;

void AppendInNetworkOrder(std::uint64_t number, int bytes, std::string& out) {
  while (bytes-- > 0) out.push_back(static_cast<char>(number >> (8 * bytes)));
}

std::uint64_t ReadInNetworkOrder(std::string_view bytes) {
  std::uint64_t number = 0;
  for (const char byte : bytes) number = number << 8 | static_cast<unsigned char>(byte);
  return number;
}

bool IsControlOpcode(WebSocketOpcode opcode) {
  return opcode >= WebSocketOpcode::kClose && opcode <= WebSocketOpcode::kPong;
}

}  // namespace

std::string WebSocketHandshake(std::string_view key, std::string_view subprotocol) {
  const std::string salted = std::string(key) + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
  std::string digest(SHA_DIGEST_LENGTH, '\0');
  SHA1(reinterpret_cast<const unsigned char*>(salted.data()), salted.size(),
       reinterpret_cast<unsigned char*>(digest.data()));
  return fmt::format(
      "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
      "Sec-WebSocket-Accept: {}\r\n{}\r\n",
      absl::Base64Escape(digest),
      subprotocol.empty() ? "" : fmt::format("Sec-WebSocket-Protocol: {}\r\n", subprotocol));
}

std::string WebSocketFrame(WebSocketOpcode opcode, std::string_view payload) {
  std::string frame(1, static_cast<char>(kFinalFrameBit | static_cast<unsigned>(opcode)));
  if (payload.size() <= kShortPayloadBytesMax) {
    AppendInNetworkOrder(payload.size(), 1, frame);
  } else {
    const bool is_long = payload.size() > UINT16_MAX;
    AppendInNetworkOrder(is_long ? kLengthIn8Bytes : kLengthIn2Bytes, 1, frame);
    AppendInNetworkOrder(payload.size(), is_long ? 8 : 2, frame);
  }
  frame.append(payload);
  return frame;
}

std::string WebSocketCloseFrame(WebSocketClosure code) {
  std::string payload;
  AppendInNetworkOrder(static_cast<std::uint16_t>(code), 2, payload);
  return WebSocketFrame(WebSocketOpcode::kClose, payload);
}

struct WebSocketReader::Frame {
  WebSocketOpcode opcode;
  bool is_final;
  std::string payload;
};

void WebSocketReader::Close(WebSocketClosure code, std::string& output) {
  output += WebSocketCloseFrame(code);
  closed_ = true;
}

std::optional<WebSocketReader::Frame> WebSocketReader::TakeFrame(std::string_view& input,
                                                                 std::string& output) {
  if (input.size() < 2) return std::nullopt;
  const unsigned first = static_cast<unsigned char>(input[0]);
  const unsigned second = static_cast<unsigned char>(input[1]);
  // It includes the bits that are reserved for extensions, so those make it unknown.
  const auto opcode = static_cast<WebSocketOpcode>(first & ~kFinalFrameBit);
  const bool is_final = (first & kFinalFrameBit) != 0;
  const unsigned marker = second & ~kMaskedFrameBit;
  bool is_valid = opcode == WebSocketOpcode::kText || opcode == WebSocketOpcode::kBinary;
  if (message_) is_valid = opcode == WebSocketOpcode::kContinuation;
  if (IsControlOpcode(opcode)) is_valid = is_final && marker <= kShortPayloadBytesMax;
  if (!is_valid || (second & kMaskedFrameBit) == 0) {
    Close(WebSocketClosure::kProtocolError, output);
    return std::nullopt;
  }
  const std::size_t length_bytes = marker == kLengthIn8Bytes   ? 8
                                   : marker == kLengthIn2Bytes ? 2
                                                               : 0;
  const std::size_t header_bytes = 2 + length_bytes + kFrameMaskBytes;
  if (input.size() < header_bytes) return std::nullopt;
  const std::uint64_t length =
      length_bytes == 0 ? marker : ReadInNetworkOrder(input.substr(2, length_bytes));
  if (!IsControlOpcode(opcode) && length > message_bytes_max_ - (message_ ? message_->size() : 0)) {
    Close(WebSocketClosure::kMessageTooBig, output);
    return std::nullopt;
  }
  if (input.size() - header_bytes < length) return std::nullopt;
  const std::string_view mask = input.substr(header_bytes - kFrameMaskBytes, kFrameMaskBytes);
  std::string payload(input.substr(header_bytes, length));
  for (std::size_t i = 0; i < payload.size(); ++i) {
    payload[i] = static_cast<char>(payload[i] ^ mask[i % kFrameMaskBytes]);
  }
  input.remove_prefix(header_bytes + length);
  return Frame{opcode, is_final, std::move(payload)};
}

std::optional<std::string> WebSocketReader::Next(std::string& input, std::string& output) {
  std::string_view rest = input;
  std::optional<std::string> complete;
  while (!closed_ && !complete) {
    const std::optional<Frame> frame = TakeFrame(rest, output);
    if (!frame) break;
    if (frame->opcode == WebSocketOpcode::kClose) {
      Close(WebSocketClosure::kNormal, output);
    } else if (frame->opcode == WebSocketOpcode::kPing) {
      output += WebSocketFrame(WebSocketOpcode::kPong, frame->payload);
    } else if (frame->opcode != WebSocketOpcode::kPong) {
      (message_ ? *message_ : message_.emplace()).append(frame->payload);
      if (frame->is_final) message_.swap(complete);
    }
  }
  input.erase(0, input.size() - rest.size());
  return complete;
}

}  // namespace flotilla
