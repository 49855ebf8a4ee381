// The bytes of a WebSocket client: its messages keep to the limit, and neither they nor the
// server's frames depend on how the bytes were divided.
//
// input: the bytes after the handshake

#include "server/net/web_socket.h"

#include <utility>

#include "tests/fuzz/fuzz.h"

namespace flotilla::fuzz {
namespace {

constexpr std::size_t kMessageBytesMax = 200;

// The messages, and the server's frames.
std::pair<std::vector<std::string>, std::string> ReadInPieces(std::string_view bytes,
                                                              std::size_t piece) {
  WebSocketReader reader(kMessageBytesMax);
  std::vector<std::string> messages;
  std::string input;
  std::string output;
  for (std::size_t at = 0; at < bytes.size() && !reader.closed(); at += piece) {
    input += bytes.substr(at, piece);
    while (std::optional<std::string> message = reader.Next(input, output)) {
      CHECK_LE(message->size(), kMessageBytesMax);
      messages.push_back(*std::move(message));
    }
    CHECK(reader.closed() || input.size() < kMessageBytesMax + 14);
  }
  return {messages, output};
}

}  // namespace

void Fuzz(std::string_view input) {
  CHECK(ReadInPieces(input, 1) == ReadInPieces(input, input.size()));
}

std::vector<std::string> Seeds() {
  using std::string_literals::operator""s;
  return {"\x81\x82mask{}"s, "\x01\x81maskx\x89\x81maskp\x80\x81masky\x88\x80mask"s,
          "\x82\xfe\x00\x02maskxy\x81\xff\x00\x00\x00\x00\x00\x00\x01\x00mask"s, "\x81\x01x"s};
}

}  // namespace flotilla::fuzz
