#include "server/net/http2_bridge.h"

#include <fmt/format.h>
#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <array>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/strings/str_split.h"
#include "base/check.h"
#include "base/text_input.h"

namespace flotilla {
namespace {

constexpr std::uint32_t kBridgeStreamsMax = 100;
constexpr std::size_t kBridgeHeaderBytesMax = 32 << 10;
constexpr Duration kBridgeIdleTime = std::chrono::seconds(120);
constexpr std::size_t kRefusedLength = std::size_t{1} << 40;
// They describe one connection or its framing.
constexpr auto kHopHeaders = std::to_array<std::string_view>(
    {"connection", "expect", "keep-alive", "te", "transfer-encoding", "upgrade"});

std::string_view TextOfOctets(const std::uint8_t* bytes, std::size_t size) {
  return {reinterpret_cast<const char*>(bytes), size};
}

struct BridgedStream {
  std::string method;
  std::string path;
  std::string headers;
  // The body, and from Forward() on what the server has yet to get.
  std::string request;
  bool has_length = false;
  bool forwarded = false;
  // It is forwarded, and more of its body may follow.
  bool body_open = false;
  Socket server;
  std::string response;
  bool responding = false;
  bool response_ended = false;
};

class Http2Bridge final : public SocketLoop::Pump {
 public:
  Http2Bridge(SocketLoop* loop, Socket client, BridgedBodies bodies,
              std::function<void(int)> connect);
  ~Http2Bridge() override { nghttp2_session_del(session_); }
  Http2Bridge(const Http2Bridge&) = delete;
  Http2Bridge& operator=(const Http2Bridge&) = delete;

  Result Run(MonoTime now) override;

 private:
  static Http2Bridge& Of(void* bridge) { return *static_cast<Http2Bridge*>(bridge); }
  // Null unless the stream's request is still arriving.
  BridgedStream* Arriving(std::int32_t id);
  void OnHeader(std::int32_t id, std::string_view name, std::string_view value);
  void OnFrame(const nghttp2_frame_hd& frame);
  void OnBody(std::int32_t id, std::string_view part);
  enum class Body : std::uint8_t { kComplete, kTooLarge, kOpen };
  void Forward(std::int32_t id, Body body);
  void Reset(std::int32_t id, std::uint32_t error);
  // Returns whether it has moved any bytes.
  bool Exchange(std::int32_t id, BridgedStream& stream);
  void BeginResponse(std::int32_t id, BridgedStream& stream);
  ssize_t TakeResponse(std::int32_t id, std::uint8_t* buffer, std::size_t room,
                       std::uint32_t& flags);

  SocketLoop* const loop_;
  const Socket client_;
  const BridgedBodies bodies_;
  const std::function<void(int)> connect_;
  nghttp2_session* session_ = nullptr;
  std::map<std::int32_t, BridgedStream> streams_;
  std::string to_client_;
  // Empty before the first run.
  std::optional<MonoTime> idle_at_;
};

Http2Bridge::Http2Bridge(SocketLoop* loop, Socket client, BridgedBodies bodies,
                         std::function<void(int)> connect)
    : loop_(loop), client_(std::move(client)), bodies_(bodies), connect_(std::move(connect)) {
  nghttp2_session_callbacks* callbacks = nullptr;
  CHECK_EQ(nghttp2_session_callbacks_new(&callbacks), 0);
  nghttp2_session_callbacks_set_on_begin_headers_callback(
      callbacks, [](nghttp2_session*, const nghttp2_frame* frame, void* bridge) {
        Of(bridge).streams_.try_emplace(frame->hd.stream_id);
        return 0;
      });
  nghttp2_session_callbacks_set_on_header_callback(
      callbacks, [](nghttp2_session*, const nghttp2_frame* frame, const std::uint8_t* name,
                    std::size_t name_bytes, const std::uint8_t* value, std::size_t value_bytes,
                    std::uint8_t, void* bridge) {
        Of(bridge).OnHeader(frame->hd.stream_id, TextOfOctets(name, name_bytes),
                            TextOfOctets(value, value_bytes));
        return 0;
      });
  nghttp2_session_callbacks_set_on_data_chunk_recv_callback(
      callbacks, [](nghttp2_session*, std::uint8_t, std::int32_t id, const std::uint8_t* data,
                    std::size_t bytes, void* bridge) {
        Of(bridge).OnBody(id, TextOfOctets(data, bytes));
        return 0;
      });
  nghttp2_session_callbacks_set_on_frame_recv_callback(
      callbacks, [](nghttp2_session*, const nghttp2_frame* frame, void* bridge) {
        Of(bridge).OnFrame(frame->hd);
        return 0;
      });
  // A client that is still sending must learn that the rest of its request is not needed.
  nghttp2_session_callbacks_set_on_frame_send_callback(
      callbacks, [](nghttp2_session* session, const nghttp2_frame* frame, void* bridge) {
        const std::int32_t id = frame->hd.stream_id;
        const auto found = Of(bridge).streams_.find(id);
        if (frame->hd.type == NGHTTP2_DATA && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0 &&
            found != Of(bridge).streams_.end() && found->second.body_open) {
          nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, id, NGHTTP2_NO_ERROR);
        }
        return 0;
      });
  nghttp2_session_callbacks_set_on_stream_close_callback(
      callbacks, [](nghttp2_session*, std::int32_t id, std::uint32_t, void* bridge) {
        Of(bridge).streams_.erase(id);
        return 0;
      });
  CHECK_EQ(nghttp2_session_server_new(&session_, callbacks, this), 0);
  nghttp2_session_callbacks_del(callbacks);
  const nghttp2_settings_entry limit{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, kBridgeStreamsMax};
  nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, &limit, 1);
}

BridgedStream* Http2Bridge::Arriving(std::int32_t id) {
  const auto found = streams_.find(id);
  return found == streams_.end() || found->second.forwarded ? nullptr : &found->second;
}

// nghttp2 has refused names and values that could break out of their lines.
void Http2Bridge::OnHeader(std::int32_t id, std::string_view name, std::string_view value) {
  BridgedStream* const stream = Arriving(id);
  if (stream == nullptr) return;
  if (name == ":method") stream->method = value;
  if (name == ":path") stream->path = value;
  if (name == "content-length") stream->has_length = true;
  if (name == ":authority") name = "host";
  if (!name.starts_with(':') && name != "content-length" &&
      std::ranges::count(kHopHeaders, name) == 0) {
    stream->headers += fmt::format("{}: {}\r\n", name, value);
  }
  if (stream->headers.size() > kBridgeHeaderBytesMax) Reset(id, NGHTTP2_ENHANCE_YOUR_CALM);
}

void Http2Bridge::OnFrame(const nghttp2_frame_hd& frame) {
  const auto found = streams_.find(frame.stream_id);
  if (found == streams_.end() || (frame.type != NGHTTP2_HEADERS && frame.type != NGHTTP2_DATA))
    return;
  BridgedStream& stream = found->second;
  if ((frame.flags & NGHTTP2_FLAG_END_STREAM) != 0) {
    if (std::exchange(stream.body_open, false)) stream.request += "0\r\n\r\n";
    Forward(frame.stream_id, Body::kComplete);
  } else if (frame.type == NGHTTP2_HEADERS && stream.method == "POST" && !stream.has_length &&
             bodies_.is_duplex != nullptr && bodies_.is_duplex(stream.path)) {
    Forward(frame.stream_id, Body::kOpen);
  }
}

void Http2Bridge::OnBody(std::int32_t id, std::string_view part) {
  const auto found = streams_.find(id);
  if (found == streams_.end()) return;
  BridgedStream& stream = found->second;
  if (stream.body_open) {
    if (!part.empty()) stream.request += fmt::format("{:x}\r\n{}\r\n", part.size(), part);
  } else if (!stream.forwarded) {
    stream.request += part;
    if (stream.request.size() > bodies_.bytes_max) return Forward(id, Body::kTooLarge);
  } else {
    return;
  }
  std::size_t held = 0;
  for (const auto& [other_id, other] : streams_) held += other.request.size();
  // Clients retry a stream that was refused, which is safe only before the server has seen it.
  if (held > 2 * bodies_.bytes_max)
    Reset(id, stream.forwarded ? NGHTTP2_ENHANCE_YOUR_CALM : NGHTTP2_REFUSED_STREAM);
}

void Http2Bridge::Reset(std::int32_t id, std::uint32_t error) {
  streams_[id] = BridgedStream();
  streams_[id].forwarded = true;
  nghttp2_submit_rst_stream(session_, NGHTTP2_FLAG_NONE, id, error);
}

void Http2Bridge::Forward(std::int32_t id, Body body) {
  BridgedStream* const stream = Arriving(id);
  if (stream == nullptr) return;
  auto [own, other] = Socket::LocalPair();
  if (!own) return Reset(id, NGHTTP2_REFUSED_STREAM);
  const bool too_large = body == Body::kTooLarge;
  stream->body_open = body == Body::kOpen;
  // With version 1.0 the response has no chunks, and ends with its connection.
  stream->request =
      stream->body_open
          ? fmt::format(
                "POST {} HTTP/1.1\r\n{}{}: 1\r\nconnection: close\r\ntransfer-encoding: "
                "chunked\r\n\r\n",
                stream->path, stream->headers, kBridgedHeader)
          : fmt::format("{} {} HTTP/1.0\r\n{}content-length: {}\r\n\r\n{}", stream->method,
                        stream->path, stream->headers,
                        too_large ? kRefusedLength : stream->request.size(),
                        too_large ? std::string_view() : stream->request);
  stream->forwarded = true;
  stream->server = std::move(own);
  loop_->Watch(stream->server);
  connect_(other.Release());
}

bool Http2Bridge::Exchange(std::int32_t id, BridgedStream& stream) {
  if (!stream.server || stream.response_ended) return false;
  const bool sent =
      !stream.request.empty() && stream.server.Write(stream.request) == Socket::Progress::kMade;
  if (stream.response.size() >= SocketLoop::kBufferBytes) return sent;
  const Socket::Progress read = stream.server.Read(stream.response);
  if (read == Socket::Progress::kBlocked) return sent;
  stream.response_ended = read == Socket::Progress::kEnded;
  if (stream.responding) {
    nghttp2_session_resume_data(session_, id);
  } else {
    BeginResponse(id, stream);
  }
  return true;
}

void Http2Bridge::BeginResponse(std::int32_t id, BridgedStream& stream) {
  constexpr std::string_view kEndOfHead = "\r\n\r\n";
  const std::size_t end = stream.response.find(kEndOfHead);
  if (end == std::string::npos) {
    if (stream.response_ended) Reset(id, NGHTTP2_INTERNAL_ERROR);
    return;
  }
  const std::vector<std::string> lines = absl::StrSplit(stream.response.substr(0, end), "\r\n");
  stream.response.erase(0, end + kEndOfHead.size());
  std::vector<std::pair<std::string, std::string>> fields{
      {":status", lines.front().substr(lines.front().find(' ') + 1, 3)}};
  for (const std::string& line : std::span(lines).subspan(1)) {
    const std::size_t colon = line.find(':');
    std::string name = ToLowerAscii(line.substr(0, colon));
    if (std::ranges::count(kHopHeaders, name) > 0) continue;
    fields.emplace_back(std::move(name), TrimSpace(std::string_view(line).substr(colon + 1)));
  }
  std::vector<nghttp2_nv> list;
  list.reserve(fields.size());
  for (auto& [name, value] : fields) {
    list.push_back({reinterpret_cast<std::uint8_t*>(name.data()),
                    reinterpret_cast<std::uint8_t*>(value.data()), name.size(), value.size(),
                    NGHTTP2_NV_FLAG_NONE});
  }
  nghttp2_data_provider body{};
  body.read_callback = [](nghttp2_session*, std::int32_t stream_id, std::uint8_t* buffer,
                          std::size_t room, std::uint32_t* flags, nghttp2_data_source*,
                          void* bridge) {
    return Of(bridge).TakeResponse(stream_id, buffer, room, *flags);
  };
  stream.responding = true;
  nghttp2_submit_response(session_, id, list.data(), list.size(), &body);
}

ssize_t Http2Bridge::TakeResponse(std::int32_t id, std::uint8_t* buffer, std::size_t room,
                                  std::uint32_t& flags) {
  BridgedStream& stream = streams_.at(id);
  if (stream.response.empty() && !stream.response_ended) return NGHTTP2_ERR_DEFERRED;
  const std::size_t count = stream.response.copy(reinterpret_cast<char*>(buffer), room);
  stream.response.erase(0, count);
  if (stream.response.empty() && stream.response_ended) flags |= NGHTTP2_DATA_FLAG_EOF;
  return static_cast<ssize_t>(count);
}

SocketLoop::Pump::Result Http2Bridge::Run(MonoTime now) {
  if (!idle_at_) loop_->Watch(client_);
  std::string input;
  if ((to_client_.size() < SocketLoop::kBufferBytes &&
       client_.Read(input) == Socket::Progress::kEnded) ||
      nghttp2_session_mem_recv(session_, reinterpret_cast<const std::uint8_t*>(input.data()),
                               input.size()) < 0) {
    return Result::kDone;
  }
  bool moved = !input.empty();
  bool in_use = !idle_at_;
  for (auto& [id, stream] : streams_) {
    moved |= Exchange(id, stream);
    in_use |= stream.server && !stream.response_ended;
  }
  if (in_use || moved) idle_at_ = now + kBridgeIdleTime;
  if (now >= idle_at_) nghttp2_session_terminate_session(session_, NGHTTP2_NO_ERROR);
  while (to_client_.size() < SocketLoop::kBufferBytes) {
    const std::uint8_t* data = nullptr;
    const auto count = nghttp2_session_mem_send(session_, &data);
    if (count < 0) return Result::kDone;
    if (count == 0) break;
    to_client_ += TextOfOctets(data, static_cast<std::size_t>(count));
    moved = true;
  }
  if (!to_client_.empty()) {
    const Socket::Progress written = client_.Write(to_client_);
    if (written == Socket::Progress::kEnded) return Result::kDone;
    moved |= written == Socket::Progress::kMade;
  } else if (nghttp2_session_want_read(session_) == 0 &&
             nghttp2_session_want_write(session_) == 0) {
    return Result::kDone;
  }
  return moved ? Result::kMoved : Result::kBlocked;
}

}  // namespace

std::unique_ptr<SocketLoop::Pump> NewHttp2Bridge(SocketLoop* loop, Socket client,
                                                 BridgedBodies bodies,
                                                 std::function<void(int descriptor)> connect) {
  return std::make_unique<Http2Bridge>(loop, std::move(client), bodies, std::move(connect));
}

}  // namespace flotilla
