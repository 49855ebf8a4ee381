#include "server/http2/grpc_stream.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <chrono>
#include <string>
#include <utility>

#include "base/status.h"
#include "base/turn.h"
#include "server/incoming/decompress.h"
#include "server/memory/memory_queue.h"

namespace flotilla::http2 {
namespace {

constexpr std::string_view kGrpcContentType = "application/grpc";
// A flag for compression, and the length.
constexpr std::size_t kPrefixBytes = 5;
// What a stream takes besides its buffers, here and in nghttp2.
constexpr std::size_t kStreamBytes = 1 << 10;
// Clients refuse trailers above 8 KiB.
constexpr std::size_t kStatusTextBytesMax = 6 << 10;

// A value that cannot be read means no deadline.
MonoTime DeadlineAfter(std::string_view timeout, MonoTime now) {
  constexpr std::string_view kUnits = "numSMH";
  constexpr std::array<double, 6> kSeconds{1e-9, 1e-6, 1e-3, 1, 60, 3600};
  constexpr double kSecondsMax = 1e8;
  std::uint32_t count = 0;
  const char* const end = timeout.data() + timeout.size();
  const auto [unit, error] = std::from_chars(timeout.data(), end, count);
  if (error != std::errc() || unit + 1 != end || !kUnits.contains(*unit)) return MonoTime::max();
  const std::chrono::duration<double> time(
      std::min(count * kSeconds.at(kUnits.find(*unit)), kSecondsMax));
  return now + std::chrono::duration_cast<Duration>(time);
}

std::string PercentEncoded(std::string_view text) {
  std::string encoded;
  for (std::size_t i = 0; i < text.size() && encoded.size() < kStatusTextBytesMax; ++i) {
    // A field's value may neither begin nor end with a space.
    const bool is_inner_space =
        text[i] == ' ' && i > 0 && i + 1 < text.size() && encoded.size() + 1 < kStatusTextBytesMax;
    if (is_inner_space || (text[i] > ' ' && text[i] <= '~' && text[i] != '%')) {
      encoded += text[i];
    } else {
      encoded += fmt::format("%{:02X}", static_cast<unsigned char>(text[i]));
    }
  }
  return encoded;
}

class GrpcStream final : public Stream {
 public:
  GrpcStream(Place place, const Fields& request, GrpcWorld world,
             std::shared_ptr<Mailbox> connection, MonoTime now);
  ~GrpcStream() override {
    if (!finished_) Notify([](GrpcHandler& handler) { handler.OnCancel(); });
    // A handler's destructor may wake other calls.
    GatheringTurn::AtEnd([handler = std::move(handler_)] {});
  }
  GrpcStream(const GrpcStream&) = delete;
  GrpcStream& operator=(const GrpcStream&) = delete;

  void Read();
  void WriteMessage(absl::Cord message);
  void Finish(const Status& status, std::optional<absl::Cord> message);

 private:
  void OnData(std::string_view bytes) override;
  void OnRequestEnd() override;
  void OnWritten() override;
  void OnTick(MonoTime now) override;
  void Shed() override;
  Fields Trailers() const override;

  template <class Event>
  void Notify(Event event) {
    GatheringTurn::AtEnd(
        [handler = handler_, event = std::move(event)]() mutable { event(*handler); });
  }
  std::string_view unread() const { return std::string_view(input_).substr(taken_); }
  // With its prefix. Zero if that is incomplete.
  std::size_t NextMessageBytes() const;
  bool HasMessage() const { return NextMessageBytes() - 1 < unread().size(); }
  // Passes on the next message if the handler waits for it, and updates the accounts.
  void Advance();
  void TakeMessage();
  void Expand(std::string compressed);
  void Deliver(StatusOr<std::string> message);
  // Ends the call on the transport's behalf.
  void Fail(const Status& error);
  void CountMemory();

  const GrpcWorld world_;
  const std::shared_ptr<Mailbox> connection_;
  const std::int32_t number_;
  const MonoTime deadline_;
  const bool can_expand_;
  std::shared_ptr<GrpcHandler> handler_;
  const bool is_unary_;
  // What has arrived. The first `taken_` bytes have been passed on.
  std::string input_;
  std::size_t taken_ = 0;
  // The bytes that have yet to return to the stream's window.
  std::size_t unconsumed_ = 0;
  // The message that the inflater is to expand.
  std::shared_ptr<const std::string> expanding_;
  std::string status_code_;
  std::string status_text_;
  // The handler waits for a message.
  bool reading_;
  // No more messages are needed.
  bool discarding_ = false;
  bool request_ended_ = false;
  bool responding_ = false;
  bool finished_ = false;
};

GrpcStream::GrpcStream(Place place, const Fields& request, GrpcWorld world,
                       std::shared_ptr<Mailbox> connection, MonoTime now)
    : Stream(place),
      world_(world),
      connection_(std::move(connection)),
      number_(place.id),
      deadline_(DeadlineAfter(FindField(request, "grpc-timeout").value_or(""), now)),
      can_expand_(FindField(request, "grpc-encoding") == "gzip" ||
                  FindField(request, "grpc-encoding") == "deflate"),
      handler_(world.options->open(FindField(request, ":path").value_or(""), request,
                                   GrpcCall(connection_, place.id))),
      is_unary_(handler_->is_unary()),
      reading_(is_unary_) {
  if (!is_unary_) Notify([](GrpcHandler& handler) { handler.OnOpen(); });
  CountMemory();
}

std::size_t GrpcStream::NextMessageBytes() const {
  if (unread().size() < kPrefixBytes) return 0;
  std::size_t length = 0;
  for (const char byte : unread().substr(1, kPrefixBytes - 1))
    length = length << 8 | static_cast<unsigned char>(byte);
  return kPrefixBytes + length;
}

void GrpcStream::OnData(std::string_view bytes) {
  if (discarding_) return Consume(bytes.size());
  unconsumed_ += bytes.size();
  if (taken_ > input_.size() / 2) input_.erase(0, std::exchange(taken_, 0));
  input_ += bytes;
  Advance();
}

void GrpcStream::OnRequestEnd() {
  request_ended_ = true;
  Advance();
}

void GrpcStream::Read() {
  reading_ = true;
  Advance();
}

void GrpcStream::Advance() {
  if (reading_ && !discarding_ && HasMessage() &&
      NextMessageBytes() <= kPrefixBytes + world_.options->message_bytes_max) {
    TakeMessage();
  }
  if (discarding_) return;
  if (NextMessageBytes() > kPrefixBytes + world_.options->message_bytes_max) {
    return Fail(absl::ResourceExhaustedError(
        fmt::format("grpc: received message larger than max ({} vs. {})",
                    NextMessageBytes() - kPrefixBytes, world_.options->message_bytes_max)));
  }
  if (reading_ && request_ended_) {
    if (is_unary_ || !unread().empty())
      return Fail(absl::InternalError("flotilla: the request ends before its message does"));
    reading_ = false;
    Notify([](GrpcHandler& handler) { handler.OnMessage(std::nullopt); });
  }
  // While a message waits for the handler, the window bounds what follows it.
  if (!HasMessage()) Consume(std::exchange(unconsumed_, 0));
  if (!HasMessage() && !unread().empty()) WidenWindow(NextMessageBytes());
  CountMemory();
}

void GrpcStream::TakeMessage() {
  const bool compressed = unread().front() != 0;
  const std::size_t bytes = NextMessageBytes();
  std::string message;
  if (bytes == unread().size()) {
    message.swap(input_);
    message.erase(0, std::exchange(taken_, 0) + kPrefixBytes);
  } else {
    message = unread().substr(kPrefixBytes, bytes - kPrefixBytes);
    taken_ += bytes;
  }
  reading_ = false;
  if (is_unary_) {
    discarding_ = true;
    std::string().swap(input_);
    taken_ = 0;
  }
  compressed ? Expand(std::move(message)) : Deliver(std::move(message));
}

void GrpcStream::Expand(std::string compressed) {
  if (!can_expand_) {
    return Fail(absl::UnimplementedError(
        "flotilla: the request is compressed, but neither with gzip nor with deflate"));
  }
  const std::size_t bytes_max = world_.options->message_bytes_max;
  StatusOr<std::string> small = Inflate(compressed, std::min(kInlineExpansionBytesMax, bytes_max));
  if (!absl::IsResourceExhausted(small.status())) return Deliver(std::move(small));
  expanding_ = std::make_shared<const std::string>(std::move(compressed));
  CountMemory();
  world_.inflater->Post([weak = std::weak_ptr(expanding_), bytes_max, id = number_,
                         mailbox = std::weak_ptr(connection_)] {
    const std::shared_ptr<const std::string> message = weak.lock();
    const std::shared_ptr<Mailbox> connection = mailbox.lock();
    if (message == nullptr || connection == nullptr) return;
    connection->Post(
        id,
        [expanded = Inflate(*message, bytes_max)](Stream& stream) mutable {
          static_cast<GrpcStream&>(stream).Deliver(std::move(expanded));
        },
        false);
  });
}

void GrpcStream::Deliver(StatusOr<std::string> message) {
  expanding_ = nullptr;
  if (finished_) return;
  if (!message.ok()) return Fail(message.status());
  Notify([bytes = *std::move(message)](GrpcHandler& handler) mutable {
    handler.OnMessage(std::move(bytes));
  });
  CountMemory();
}

void GrpcStream::WriteMessage(absl::Cord message) {
  if (finished_) return;
  if (!std::exchange(responding_, true))
    Respond({{":status", "200"}, {"content-type", kGrpcContentType}}, /*has_body=*/true);
  std::array<char, kPrefixBytes> prefix{};
  for (std::size_t i = 1; i < kPrefixBytes; ++i)
    prefix.at(i) = static_cast<char>(message.size() >> 8 * (kPrefixBytes - 1 - i));
  Write(absl::Cord(absl::string_view(prefix.data(), prefix.size())));
  Write(std::move(message));
}

void GrpcStream::OnWritten() {
  if (finished_) return Hold(0);
  Notify([](GrpcHandler& handler) { handler.OnWritten(); });
}

void GrpcStream::Finish(const Status& status, std::optional<absl::Cord> message) {
  if (finished_) return;
  if (message) WriteMessage(*std::move(message));
  finished_ = discarding_ = true;
  expanding_ = nullptr;
  std::string().swap(input_);
  taken_ = 0;
  status_code_ = fmt::format_int(status.raw_code()).str();
  status_text_ = PercentEncoded(MessageOf(status));
  if (responding_) {
    // The client's window may keep the response here. The handler accounts for a larger one.
    Hold(kStreamBytes + std::min(unsent_bytes(), kTinyResponseBytes));
    return End();
  }
  Hold(0);
  Fields all{{":status", "200"}, {"content-type", kGrpcContentType}};
  for (const Field& trailer : Trailers()) all.push_back(trailer);
  Respond(all, /*has_body=*/false);
}

Fields GrpcStream::Trailers() const {
  Fields trailers{{"grpc-status", status_code_}};
  if (!status_text_.empty()) trailers.push_back({"grpc-message", status_text_});
  return trailers;
}

void GrpcStream::Fail(const Status& error) {
  Notify([](GrpcHandler& handler) { handler.OnCancel(); });
  Finish(error, std::nullopt);
}

// A client cancels its call at the deadline. This is for one that has gone silent.
void GrpcStream::OnTick(MonoTime now) {
  if (!finished_ && now >= deadline_)
    Fail(absl::DeadlineExceededError("context deadline exceeded"));
}

void GrpcStream::Shed() {
  if (finished_) return;
  // Earlier messages of a stream may have had an effect.
  Fail(is_unary_ ? world_.options->refusal
                 : absl::UnavailableError("flotilla: the node has no memory for the messages that "
                                          "this connection is sending"));
}

void GrpcStream::CountMemory() {
  const std::size_t bytes =
      (input_.empty() ? 0 : input_.capacity()) + (expanding_ != nullptr ? expanding_->size() : 0);
  // A running call counts against the limits of its handler.
  Hold(bytes + (bytes > 0 || (is_unary_ && reading_) ? kStreamBytes : 0));
}

}  // namespace

void GrpcCall::Read() const {
  connection_->Post(stream_, [](Stream& one) { static_cast<GrpcStream&>(one).Read(); }, false);
}

void GrpcCall::Write(absl::Cord message) const {
  connection_->Post(
      stream_,
      [message = std::move(message)](Stream& one) mutable {
        static_cast<GrpcStream&>(one).WriteMessage(std::move(message));
      },
      false);
}

void GrpcCall::Finish(absl::Status status, std::optional<absl::Cord> message) const {
  const bool is_small = !message || message->size() <= kSmallResponseBytes;
  connection_->Post(
      stream_,
      [status = std::move(status), message = std::move(message)](Stream& one) mutable {
        static_cast<GrpcStream&>(one).Finish(status, std::move(message));
      },
      is_small);
}

bool IsGrpcRequest(const Fields& request) {
  return FindField(request, "content-type").value_or("").starts_with(kGrpcContentType) &&
         FindField(request, ":method") == "POST";
}

std::unique_ptr<Stream> NewGrpcStream(Stream::Place place, const Fields& request, GrpcWorld world,
                                      std::shared_ptr<Mailbox> connection, MonoTime now) {
  return std::make_unique<GrpcStream>(place, request, world, std::move(connection), now);
}

}  // namespace flotilla::http2
