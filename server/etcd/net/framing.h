// Framing: how the requests and responses of a DuplexSession appear on its connection. No I/O.
#pragma once

#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

namespace flotilla::etcd {

class Framing {
 public:
  virtual ~Framing() = default;

  // Removes the next message from the front of `input`. It may append to `output`.
  virtual std::optional<std::string> Next(std::string& input, std::string& output) = 0;
  // Whether Next() has ended the connection.
  virtual bool closed() const = 0;

  // The bytes to send: first, for each response, and last. `error_line` is empty after a success.
  virtual std::string Begin() = 0;
  virtual std::string Response(std::string_view line) = 0;
  virtual std::string End(unsigned http_code, std::string_view error_line) = 0;
};

// Each message of the client holds requests, and each line is a message.
std::unique_ptr<Framing> NewWebSocketFraming(std::string handshake, std::size_t message_bytes_max);
// The bodies of an HTTP request and its response. A message is one JSON object, or the first
// `message_bytes_max` + 1 bytes of one. `headers` are whole lines.
std::unique_ptr<Framing> NewBodyFraming(std::string headers, bool chunked_response,
                                        std::size_t message_bytes_max);

}  // namespace flotilla::etcd
