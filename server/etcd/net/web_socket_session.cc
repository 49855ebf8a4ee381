#include "server/etcd/net/web_socket_session.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>

#include <cerrno>
#include <optional>

#include "server/etcd/net/json_codec.h"

namespace flotilla::etcd {
namespace {

// Like poll(), but a signal does not end the wait.
bool AwaitAnyOf(pollfd* polled, nfds_t count, int timeout_ms) {
  for (;;) {
    const int ready = poll(polled, count, timeout_ms);
    if (ready >= 0 || errno != EINTR) return ready > 0;
  }
}

}  // namespace

WebSocketSession::WebSocketSession(Options options)
    : options_(std::move(options)),
      socket_(fcntl(options_.descriptor, F_DUPFD_CLOEXEC, 0)),
      changed_(std::make_shared<const Socket>(eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC))),
      reader_(options_.message_bytes_max) {}

WebSocketSession::~WebSocketSession() {
  if (call_ != nullptr) call_->Abort(CanceledError());
}

void WebSocketSession::Run(std::string handshake) {
  if (!socket_ || !*changed_) return;
  output_ = std::move(handshake);
  while (Flush()) {
    if (finished_ || reader_.closed()) return AwaitClientsClose();
    const bool responded = TakeResponse();
    if (finished_) continue;
    const bool reads = call_ == nullptr || !call_->HasQueuedRequests();
    const std::optional<std::string> message = reads ? reader_.Next(input_, output_) : std::nullopt;
    if (message) {
      if (const Status passed = Pass(*message); !passed.ok()) Finish(passed);
    } else if (responded) {
      // A steady flow of responses must not keep requests waiting.
      if (reads && socket_.Read(input_) == Socket::Progress::kEnded) return;
    } else if (output_.empty() && !AwaitChange(reads)) {
      return;
    }
  }
}

Status WebSocketSession::Pass(const std::string& message) {
  if (call_ != nullptr && !options_.method->streams()) return absl::OkStatus();
  ASSIGN_OR_RETURN(HttpCall::Requests requests, options_.parse(message));
  if (call_ != nullptr) {
    call_->Add(std::move(requests));
    return absl::OkStatus();
  }
  ASSIGN_OR_RETURN(call_, options_.start(std::move(requests), [changed = changed_] {
    eventfd_write(changed->descriptor(), 1);
  }));
  return absl::OkStatus();
}

bool WebSocketSession::TakeResponse() {
  if (call_ == nullptr) return false;
  const auto next = call_->TryNext();
  if (!next) return false;
  if (!next->ok() || **next == nullptr) {
    Finish(next->status());
  } else {
    Send(options_.method->streams() ? ResultLine(***next) : ToJson(***next));
  }
  return true;
}

void WebSocketSession::Send(std::string_view line) {
  if (line.ends_with('\n')) line.remove_suffix(1);
  output_ += WebSocketFrame(WebSocketOpcode::kText, line);
}

void WebSocketSession::Finish(const Status& status) {
  if (!status.ok()) Send(options_.method->streams() ? ErrorLine(status) : ErrorToJson(status));
  output_ += WebSocketCloseFrame(WebSocketClosure::kNormal);
  finished_ = true;
}

bool WebSocketSession::Flush() {
  for (std::string_view rest = output_; !rest.empty();) {
    const ssize_t sent =
        send(socket_.descriptor(), rest.data(), rest.size(), MSG_DONTWAIT | MSG_NOSIGNAL);
    pollfd writable{.fd = socket_.descriptor(), .events = POLLOUT, .revents = 0};
    if (sent >= 0) {
      rest.remove_prefix(static_cast<std::size_t>(sent));
    } else if (errno != EAGAIN || !AwaitAnyOf(&writable, 1, options_.idle_seconds * 1000)) {
      return false;
    }
  }
  output_ = std::string();
  return true;
}

bool WebSocketSession::AwaitChange(bool reads) {
  pollfd polled[] = {{.fd = socket_.descriptor(),
                      .events = static_cast<std::int16_t>(reads ? POLLIN : POLLRDHUP),
                      .revents = 0},
                     {.fd = changed_->descriptor(), .events = POLLIN, .revents = 0}};
  if (!AwaitAnyOf(polled, 2, call_ == nullptr ? options_.idle_seconds * 1000 : -1)) return false;
  eventfd_t changes = 0;
  eventfd_read(changed_->descriptor(), &changes);
  return polled[0].revents == 0 || (reads && socket_.Read(input_) != Socket::Progress::kEnded);
}

// Closing a socket with unread input resets it, and the client may then lose the last responses.
void WebSocketSession::AwaitClientsClose() const {
  constexpr std::chrono::milliseconds kPatience(1000);
  shutdown(socket_.descriptor(), SHUT_WR);
  const RealClock clock;
  for (const MonoTime deadline = clock.Now() + kPatience; clock.Now() < deadline;) {
    pollfd readable{.fd = socket_.descriptor(), .events = POLLIN, .revents = 0};
    std::string ignored;
    if (!AwaitAnyOf(&readable, 1, kPatience.count()) ||
        socket_.Read(ignored) == Socket::Progress::kEnded)
      return;
  }
}

}  // namespace flotilla::etcd
