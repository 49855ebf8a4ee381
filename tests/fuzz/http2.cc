// The frames of an HTTP/2 client, served by calls that echo and by a bridge to a server that closes
// at once: every call ends exactly once, messages keep to the limit, and no memory stays counted.
//
// input: the bytes after the client's preface and settings

#include <unistd.h>

#include <deque>
#include <utility>

#include "base/turn.h"
#include "server/http2/bridged_stream.h"
#include "server/http2/grpc_stream.h"
#include "tests/fuzz/fuzz.h"

namespace flotilla::fuzz {
namespace {

using std::string_literals::operator""s;

constexpr std::size_t kGrpcMessageBytesMax = 200;

// It also stands in for the inflater.
class QueuedMailbox final : public http2::Mailbox, public Strand {
 public:
  void Post(std::int32_t id, Action action, bool /*is_last_and_small*/) override {
    Post([this, id, action = std::move(action)]() mutable {
      if (http2::Stream* const stream = session->Find(id)) action(*stream);
    });
  }
  void Disconnect() override {}
  const RemoteClient& client() const override { return client_; }

  void Post(Closure closure) override { queue.push_back(std::move(closure)); }
  TimerId After(Duration /*delay*/, Closure /*closure*/) override { return 0; }
  bool Cancel(TimerId /*timer*/) override { return false; }
  bool IsCurrent() const override { return true; }
  bool Stopped() const override { return false; }

  http2::Session* session = nullptr;
  std::deque<Closure> queue;

 private:
  RemoteClient client_;
};

class Echo final : public http2::GrpcHandler {
 public:
  Echo(bool unary, http2::GrpcCall call) : unary_(unary), call_(std::move(call)) {}
  ~Echo() override { CHECK(finished_ || canceled_); }
  Echo(const Echo&) = delete;
  Echo& operator=(const Echo&) = delete;

  bool is_unary() const override { return unary_; }
  void OnOpen() override { call_.Read(); }
  void OnMessage(std::optional<std::string> message) override {
    CHECK(!finished_ && !canceled_ && (message || !unary_));
    CHECK_LE(message.value_or("").size(), kGrpcMessageBytesMax);
    if (message && !unary_) return call_.Write(absl::Cord(*message));
    finished_ = true;
    call_.Finish(absl::AbortedError(message.value_or("")), absl::Cord("last"));
  }
  void OnWritten() override { call_.Read(); }
  void OnCancel() override { CHECK(!std::exchange(canceled_, true)); }

 private:
  const bool unary_;
  const http2::GrpcCall call_;
  bool finished_ = false;
  bool canceled_ = false;
};

std::string Frame(char type, char flags, char stream, const std::string& body) {
  return "\0\0"s + static_cast<char>(body.size()) + type + flags + "\0\0\0"s + stream + body;
}

std::string Headers(char stream, const http2::Fields& more) {
  std::string block = "\x83"s;  // POST
  for (const auto& [name, value] : more) {
    block += "\0"s + static_cast<char>(name.size()) + std::string(name) +
             static_cast<char>(value.size()) + std::string(value);
  }
  return Frame(1, 4, stream, block);
}

}  // namespace

void Fuzz(std::string_view input) {
  const auto mailbox = std::make_shared<QueuedMailbox>();
  const http2::GrpcOptions options{
      kGrpcMessageBytesMax, absl::ResourceExhaustedError("full"),
      [](std::string_view path, const http2::Fields& /*metadata*/, http2::GrpcCall call) {
        return std::make_shared<Echo>(path == "/unary", std::move(call));
      }};
  http2::Bridge bridge(
      {kGrpcMessageBytesMax, [](std::string_view path) { return path == "/duplex"; }},
      [](const Socket& /*own*/, int other) { close(other); });
  std::optional<http2::Session> session;
  mailbox->session = &session.emplace([&](http2::Stream::Place place, const http2::Fields& fields) {
    return http2::IsGrpcRequest(fields)
               ? http2::NewGrpcStream(place, fields, {&options, mailbox.get()}, mailbox, {})
               : bridge.Open(place, fields);
  });
  bool works = session->Receive("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + Frame(4, 0, 0, ""));
  CHECK(works);
  for (std::size_t at = 0; works && (at < input.size() || !mailbox->queue.empty()); at += 23) {
    const GatheringTurn turn;
    works = session->Receive(input.substr(std::min(at, input.size()), 23));
    if (!works) break;
    for (Closure& closure : std::exchange(mailbox->queue, {})) closure();
    session->Tick(MonoTime(std::chrono::milliseconds(at)));
    if (session->held_bytes() > 8 << 10) session->Shed();
    bridge.Poll();
    std::string output;
    works = session->Send(output, 100);
    CHECK(session->has_streams() || session->held_bytes() == 0);
  }
  const GatheringTurn turn;
  session.reset();
  mailbox->queue.clear();
}

std::vector<std::string> Seeds() {
  const auto grpc = [](std::string_view path, http2::Field more) {
    return Headers(1, {{":path", path}, {"content-type", "application/grpc"}, more});
  };
  const std::string message = "\0\0\0\0\2hi"s;
  return {grpc("/unary", {"grpc-timeout", "5S"}) + Frame(0, 1, 1, message),
          grpc("/stream", {"grpc-timeout", "90m"}) + Frame(0, 0, 1, message + message) +
              Frame(0, 0, 1, "\0\0"s) + Frame(8, 0, 1, "\0\0\0\1"s) + Frame(3, 0, 1, "\0\0\0\10"s),
          grpc("/stream", {"grpc-encoding", "deflate"}) +
              Frame(0, 1, 1, "\1\0\0\0\12\x78\x9c\xcb\xc8\x04\x00\x01\x3b\x00\xd2"s),
          Headers(1, {{":path", "/duplex"}}) + Frame(0, 0, 1, "{}") + Headers(3, {{":path", "/"}}) +
              Frame(0, 1, 3, "{}")};
}

}  // namespace flotilla::fuzz
