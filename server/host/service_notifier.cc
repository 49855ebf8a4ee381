#include "server/host/service_notifier.h"

#include <fmt/format.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <cstddef>
#include <cstring>

namespace flotilla {

Status ServiceNotifier::Send(std::string_view lines) const {
  if (!enabled()) return absl::OkStatus();
  const auto failure = [this](std::string_view cause) {
    return Error(Reason::kInternal,
                 fmt::format("cannot notify the service manager at NOTIFY_SOCKET={}: {}; unset the "
                             "variable if kvd does not run under systemd",
                             address_, cause));
  };
  union {
    sockaddr_un local;
    sockaddr any;
  } target{};
  const bool abstract = address_.starts_with('@');
  if (!abstract && !address_.starts_with('/')) return failure("expected /PATH or @NAME");
  if (address_.size() >= sizeof target.local.sun_path) return failure("the name is too long");
  target.local.sun_family = AF_UNIX;
  address_.copy(target.local.sun_path, address_.size());
  if (abstract) target.local.sun_path[0] = '\0';
  // The length is part of an abstract name, so it must not include a terminator.
  const auto length = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + address_.size());

  const int sender = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (sender < 0) return failure(std::strerror(errno));
  const ssize_t sent =
      sendto(sender, lines.data(), lines.size(), MSG_NOSIGNAL, &target.any, length);
  const int error = errno;
  close(sender);
  return sent < 0 ? failure(std::strerror(error)) : absl::OkStatus();
}

}  // namespace flotilla
