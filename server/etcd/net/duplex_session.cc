#include "server/etcd/net/duplex_session.h"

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

DuplexSession::DuplexSession(const Socket* client, Options options)
    : options_(std::move(options)),
      socket_(*client),
      changed_(std::make_shared<const Socket>(eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC))) {}

DuplexSession::~DuplexSession() {
  if (call_ != nullptr) call_->Abort(CanceledError());
}

void DuplexSession::Run() {
  if (!socket_ || !*changed_) return;
  Framing& framing = *options_.framing;
  output_ = framing.Begin();
  while (Flush()) {
    if (finished_ || framing.closed()) return AwaitClientsClose();
    const bool responded = TakeResponse();
    if (finished_) continue;
    const bool reads = !requests_ended_ && (call_ == nullptr || !call_->HasQueuedRequests());
    const std::optional<std::string> message = reads ? framing.Next(input_, output_) : std::nullopt;
    if (message) {
      if (const Status passed = Pass(*message); !passed.ok()) Finish(passed);
    } else if (reads && input_ended_) {
      EndRequests();
    } else if (responded) {
      // A steady flow of responses must not keep requests waiting.
      if (reads && !Receive()) return;
    } else if (output_.empty() && !AwaitChange(reads)) {
      return;
    }
  }
}

Status DuplexSession::Pass(const std::string& message) {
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

bool DuplexSession::TakeResponse() {
  if (call_ == nullptr) return false;
  const auto next = call_->TryNext();
  if (!next) return false;
  if (!next->ok() || **next == nullptr) {
    Finish(next->status());
  } else {
    output_ += options_.framing->Response(options_.method->streams() ? ResultLine(***next)
                                                                     : ToJson(***next));
  }
  return true;
}

// What is left of the input is empty, or an incomplete request.
void DuplexSession::EndRequests() {
  requests_ended_ = true;
  if (const Status passed = Pass(input_); !passed.ok()) return Finish(passed);
  call_->EndRequests();
}

void DuplexSession::Finish(const Status& status) {
  std::string error;
  if (!status.ok()) error = options_.method->streams() ? ErrorLine(status) : ErrorToJson(status);
  output_ += options_.framing->End(HttpCodeOf(status), error);
  finished_ = true;
}

bool DuplexSession::Receive() {
  input_ended_ = input_ended_ || source().Read(input_) == Socket::Progress::kEnded;
  return !input_ended_ || options_.body;
}

bool DuplexSession::Flush() {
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

bool DuplexSession::AwaitChange(bool reads) {
  pollfd polled[] = {{.fd = reads ? source().descriptor() : -1, .events = POLLIN, .revents = 0},
                     {.fd = socket_.descriptor(), .events = POLLRDHUP, .revents = 0},
                     {.fd = changed_->descriptor(), .events = POLLIN, .revents = 0}};
  if (!AwaitAnyOf(polled, 3, call_ == nullptr ? options_.idle_seconds * 1000 : -1)) return false;
  eventfd_t changes = 0;
  eventfd_read(changed_->descriptor(), &changes);
  return polled[0].revents != 0 ? Receive() : polled[1].revents == 0;
}

// Closing a socket with unread input resets it, and the client may then lose the last responses.
void DuplexSession::AwaitClientsClose() const {
  constexpr std::chrono::milliseconds kPatience(1000);
  shutdown(socket_.descriptor(), SHUT_WR);
  const RealClock clock;
  for (const MonoTime deadline = clock.Now() + kPatience; clock.Now() < deadline;) {
    pollfd readable{.fd = source().descriptor(), .events = POLLIN, .revents = 0};
    std::string ignored;
    if (!AwaitAnyOf(&readable, 1, kPatience.count()) ||
        source().Read(ignored) == Socket::Progress::kEnded)
      return;
  }
}

}  // namespace flotilla::etcd
