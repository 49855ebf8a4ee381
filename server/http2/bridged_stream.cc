#include "server/http2/bridged_stream.h"

#include <fmt/format.h>
#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <array>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "absl/strings/str_split.h"
#include "base/text_input.h"
#include "server/net/json_scanner.h"

namespace flotilla::http2 {
namespace {

// Further calls of the connection wait, because each takes a thread of the server.
constexpr std::size_t kRunningCallsMax = 256;
constexpr std::size_t kBridgedStreamBytes = 1 << 10;
constexpr std::size_t kRefusedLength = std::size_t{1} << 40;
// They describe one connection or its framing.
constexpr auto kHopHeaders = std::to_array<std::string_view>(
    {"connection", "expect", "keep-alive", "te", "transfer-encoding", "upgrade"});

bool Passes(int (*check)(const std::uint8_t*, std::size_t), std::string_view text) {
  return check(reinterpret_cast<const std::uint8_t*>(text.data()), text.size()) != 0;
}

// Whether no part of the request could break out of its line.
bool IsWellFormed(const Fields& request) {
  const std::string_view path = FindField(request, ":path").value_or("");
  return Passes(nghttp2_check_method, FindField(request, ":method").value_or("")) &&
         path.starts_with('/') && Passes(nghttp2_check_path, path) &&
         std::ranges::all_of(request, [](const Field& one) {
           return Passes(nghttp2_check_header_name, one.name) &&
                  Passes(nghttp2_check_header_value, one.value);
         });
}

}  // namespace

class Bridge::BridgedStream final : public Stream {
 public:
  BridgedStream(Place place, const Fields& request, Bridge* bridge);
  ~BridgedStream() override {
    CloseServer();
    bridge_.streams_.erase(number_);
  }
  BridgedStream(const BridgedStream&) = delete;
  BridgedStream& operator=(const BridgedStream&) = delete;

  // Returns whether it has moved any bytes.
  bool Exchange();

 private:
  enum class Body : std::uint8_t { kComplete, kTooLarge, kOpen };

  void OnData(std::string_view bytes) override;
  void OnRequestEnd() override;
  void Shed() override;
  // Some clients would lose the response to a complete request that is too large.
  bool CutsRequestShort() const override { return body_open_; }

  void Forward(Body body);
  void Abandon(ResetCode code);
  // Returns false if the request has to wait, or has been refused.
  bool ConnectToServer();
  void CloseServer();
  void BeginResponse();
  void CountMemory() {
    Hold(kBridgedStreamBytes + path_.size() + headers_.size() + request_.size());
  }

  Bridge& bridge_;
  const std::int32_t number_;
  const std::string method_;
  const std::string path_;
  // It may last for ever, so it neither waits for other calls nor makes them wait.
  const bool is_stream_;
  std::string headers_;
  // The body, and from Forward() on what the server has yet to get.
  std::string request_;
  // The bytes of an open body that have yet to return to the stream's window.
  std::size_t unconsumed_request_bytes_ = 0;
  // Only for a call whose body has no length.
  std::optional<JsonScanner> scanner_;
  bool forwarded_ = false;
  // It is forwarded, and more of its body may follow.
  bool body_open_ = false;
  // It is forwarded, and has no connection yet.
  bool queued_ = false;
  // Empty before the request has its turn, and once the response has ended.
  Socket server_;
  std::string response_;
  bool responding_ = false;
};

Bridge::BridgedStream::BridgedStream(Place place, const Fields& request, Bridge* bridge)
    : Stream(place),
      bridge_(*bridge),
      number_(place.id),
      method_(FindField(request, ":method").value_or("")),
      path_(FindField(request, ":path").value_or("")),
      is_stream_(bridge_.bodies_.is_duplex != nullptr && bridge_.bodies_.is_duplex(path_)) {
  bridge_.streams_[number_] = this;
  if (!IsWellFormed(request)) {
    Abandon(ResetCode::kProtocolError);
    return;
  }
  for (auto [name, value] : request) {
    if (name == ":authority") name = "host";
    if (!name.starts_with(':') && name != "content-length" &&
        !std::ranges::contains(kHopHeaders, name)) {
      headers_ += fmt::format("{}: {}\r\n", name, value);
    }
  }
  CountMemory();
  if (method_ != "POST" || FindField(request, "content-length")) return;
  if (is_stream_) {
    Forward(Body::kOpen);
  } else {
    scanner_.emplace();
  }
}

void Bridge::BridgedStream::OnData(std::string_view bytes) {
  if (body_open_) {
    if (!bytes.empty()) request_ += fmt::format("{:x}\r\n{}\r\n", bytes.size(), bytes);
    unconsumed_request_bytes_ += bytes.size();
    return CountMemory();
  }
  Consume(bytes.size());
  if (forwarded_) return;
  request_ += bytes;
  CountMemory();
  if (request_.size() > bridge_.bodies_.bytes_max) return Forward(Body::kTooLarge);
  if (const auto end = scanner_ ? scanner_->FindEnd(request_) : std::nullopt) {
    request_.resize(*end);
    Forward(Body::kComplete);
  }
}

void Bridge::BridgedStream::OnRequestEnd() {
  if (std::exchange(body_open_, false)) request_ += "0\r\n\r\n";
  if (!forwarded_) Forward(Body::kComplete);
}

// Clients retry a stream that was refused, which is safe only before the server has seen it.
void Bridge::BridgedStream::Shed() {
  Abandon(forwarded_ && !queued_ ? ResetCode::kExcessiveLoad : ResetCode::kRefused);
}

void Bridge::BridgedStream::Abandon(ResetCode code) {
  forwarded_ = true;
  body_open_ = queued_ = false;
  CloseServer();
  std::string().swap(request_);
  Hold(0);
  Reset(code);
}

void Bridge::BridgedStream::Forward(Body body) {
  const bool too_large = body == Body::kTooLarge;
  body_open_ = body == Body::kOpen;
  // With version 1.0 the response has no chunks, and ends with its connection.
  request_ = body_open_ ? fmt::format(
                              "POST {} HTTP/1.1\r\n{}{}: 1\r\nconnection: close\r\n"
                              "transfer-encoding: chunked\r\n\r\n",
                              path_, headers_, kBridgedHeader)
                        : fmt::format("{} {} HTTP/1.0\r\n{}content-length: {}\r\n\r\n{}", method_,
                                      path_, headers_, too_large ? kRefusedLength : request_.size(),
                                      too_large ? std::string_view() : request_);
  forwarded_ = queued_ = true;
  CountMemory();
}

bool Bridge::BridgedStream::ConnectToServer() {
  if (!is_stream_ && bridge_.running_calls_ >= kRunningCallsMax) return false;
  auto [own, other] = Socket::LocalPair();
  if (!own) {
    Abandon(ResetCode::kRefused);
    return false;
  }
  queued_ = false;
  server_ = std::move(own);
  bridge_.running_calls_ += is_stream_ ? 0 : 1;
  bridge_.connect_(server_, other.Release());
  return true;
}

void Bridge::BridgedStream::CloseServer() {
  if (server_ && !is_stream_) --bridge_.running_calls_;
  server_ = Socket();
}

bool Bridge::BridgedStream::Exchange() {
  if (queued_ ? !ConnectToServer() : !server_) return false;
  const bool sent = !request_.empty() && server_.Write(request_) == Socket::Progress::kMade;
  if (request_.empty()) {
    std::string().swap(request_);
    Consume(std::exchange(unconsumed_request_bytes_, 0));
  }
  CountMemory();
  if (unsent_bytes() >= SocketLoop::kBufferBytes) return sent;
  const Socket::Progress read = server_.Read(response_);
  if (read == Socket::Progress::kBlocked) return sent;
  if (!responding_) BeginResponse();
  if (responding_) {
    Write(absl::Cord(response_));
    response_.clear();
  }
  if (read == Socket::Progress::kEnded) {
    CloseServer();
    responding_ ? End() : Abandon(ResetCode::kInternalError);
  }
  return true;
}

void Bridge::BridgedStream::BeginResponse() {
  constexpr std::string_view kEndOfHead = "\r\n\r\n";
  const std::size_t end = response_.find(kEndOfHead);
  if (end == std::string::npos) return;
  std::vector<std::string> lines = absl::StrSplit(response_.substr(0, end), "\r\n");
  response_.erase(0, end + kEndOfHead.size());
  const std::string_view first = lines.front();
  Fields fields{{":status", first.substr(first.find(' ') + 1, 3)}};
  for (std::string& line : std::span(lines).subspan(1)) {
    const std::size_t colon = line.find(':');
    line.replace(0, colon, ToLowerAscii(line.substr(0, colon)));
    const std::string_view name = std::string_view(line).substr(0, colon);
    if (!std::ranges::contains(kHopHeaders, name))
      fields.push_back({name, TrimSpace(std::string_view(line).substr(colon + 1))});
  }
  responding_ = true;
  Respond(fields, /*has_body=*/true);
}

std::unique_ptr<Stream> Bridge::Open(Stream::Place place, const Fields& request) {
  return std::make_unique<BridgedStream>(place, request, this);
}

bool Bridge::Poll() {
  bool moved = false;
  for (const auto& [id, stream] : streams_) moved |= stream->Exchange();
  return moved;
}

}  // namespace flotilla::http2
