#include "server/etcd/net/duplex_body.h"

#include <poll.h>
#include <sys/socket.h>

#include <string>
#include <utility>

namespace flotilla::etcd {

std::unique_ptr<DuplexBody> DuplexBody::Start(Socket client, DuplexSession::Options options) {
  auto [own, other] = Socket::LocalPair();
  if (!own || !client) return nullptr;
  options.body = std::move(other);
  std::unique_ptr<DuplexBody> body(new DuplexBody(std::move(client), std::move(own)));
  body->thread_ =
      JoinedThread::Start([socket = &body->client_, options = std::move(options)]() mutable {
        DuplexSession(socket, std::move(options)).Run();
        // The connection's thread may be waiting for more of the body.
        shutdown(socket->descriptor(), SHUT_RDWR);
      });
  return body->thread_ != nullptr ? std::move(body) : nullptr;
}

DuplexBody::~DuplexBody() { shutdown(client_.descriptor(), SHUT_RDWR); }

bool DuplexBody::Add(std::string_view part) const {
  for (std::string rest(part); !rest.empty();) {
    const Socket::Progress written = body_.Write(rest);
    if (written == Socket::Progress::kEnded) return false;
    pollfd writable{.fd = body_.descriptor(), .events = POLLOUT, .revents = 0};
    if (written == Socket::Progress::kBlocked) poll(&writable, 1, -1);
  }
  return true;
}

void DuplexBody::Finish() {
  shutdown(body_.descriptor(), SHUT_WR);
  thread_ = nullptr;
}

}  // namespace flotilla::etcd
