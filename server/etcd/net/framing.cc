#include "server/etcd/net/framing.h"

#include <fmt/format.h>
#include <microhttpd.h>

#include <utility>

#include "server/net/json_scanner.h"
#include "server/net/web_socket.h"

namespace flotilla::etcd {
namespace {

class WebSocketFraming final : public Framing {
 public:
  WebSocketFraming(std::string handshake, std::size_t message_bytes_max)
      : handshake_(std::move(handshake)), reader_(message_bytes_max) {}

  std::optional<std::string> Next(std::string& input, std::string& output) override {
    return reader_.Next(input, output);
  }
  bool closed() const override { return reader_.closed(); }

  std::string Begin() override { return handshake_; }
  std::string Response(std::string_view line) override {
    if (line.ends_with('\n')) line.remove_suffix(1);
    return WebSocketFrame(WebSocketOpcode::kText, line);
  }
  std::string End(unsigned /*http_code*/, std::string_view error_line) override {
    return (error_line.empty() ? "" : Response(error_line)) +
           WebSocketCloseFrame(WebSocketClosure::kNormal);
  }

 private:
  const std::string handshake_;
  WebSocketReader reader_;
};

class BodyFraming final : public Framing {
 public:
  BodyFraming(std::string headers, bool chunked, std::size_t message_bytes_max)
      : headers_(std::move(headers)), chunked_(chunked), message_bytes_max_(message_bytes_max) {}

  std::optional<std::string> Next(std::string& input, std::string& /*output*/) override {
    input.erase(0, input.find_first_not_of(" \t\r\n"));
    const std::string_view allowed = std::string_view(input).substr(0, message_bytes_max_ + 1);
    const std::optional<std::size_t> end = scanner_.FindEnd(allowed);
    if (!end && allowed.size() <= message_bytes_max_) return std::nullopt;
    scanner_ = {};
    std::string message(allowed.substr(0, end.value_or(allowed.size())));
    input.erase(0, message.size());
    return message;
  }
  bool closed() const override { return false; }

  std::string Begin() override { return ""; }
  std::string Response(std::string_view line) override { return Head(200).append(Chunk(line)); }
  std::string End(unsigned http_code, std::string_view error_line) override {
    return Head(http_code) + (error_line.empty() ? "" : Chunk(error_line)) + Chunk("");
  }

 private:
  // Empty after the first call.
  std::string Head(unsigned http_code) {
    if (std::exchange(has_head_, true)) return "";
    return fmt::format("HTTP/1.1 {} {}\r\n{}Connection: close\r\n{}\r\n", http_code,
                       MHD_get_reason_phrase_for(http_code), headers_,
                       chunked_ ? "Transfer-Encoding: chunked\r\n" : "");
  }
  std::string Chunk(std::string_view text) const {
    return chunked_ ? fmt::format("{:x}\r\n{}\r\n", text.size(), text) : std::string(text);
  }

  const std::string headers_;
  const bool chunked_;
  const std::size_t message_bytes_max_;
  bool has_head_ = false;
  JsonScanner scanner_;
};

}  // namespace

std::unique_ptr<Framing> NewWebSocketFraming(std::string handshake, std::size_t message_bytes_max) {
  return std::make_unique<WebSocketFraming>(std::move(handshake), message_bytes_max);
}

std::unique_ptr<Framing> NewBodyFraming(std::string headers, bool chunked_response,
                                        std::size_t message_bytes_max) {
  return std::make_unique<BodyFraming>(std::move(headers), chunked_response, message_bytes_max);
}

}  // namespace flotilla::etcd
