// Opens the listening sockets for one configured address, for both gRPC and HTTP.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"

namespace flotilla {

// Returns a non-blocking socket for each address that HOST:PORT or [IPV6]:PORT resolves to. The
// caller owns them. `[::]` means all IPv6 and all IPv4 addresses. Addresses that the host does not
// have are skipped, which covers a host without IPv6. With port 0 all sockets share one free port.
//
// Returns BAD_REQUEST, with the system's reason as its message, if no address can be used or if
// another process listens on one of them.
StatusOr<std::vector<int>> OpenListeningSockets(const std::string& address);

inline bool IsLoopback(std::string_view address) {
  return address.starts_with("127.") || address.starts_with("[::1]") ||
         address.starts_with("localhost:");
}

// The port that `socket` is bound to; 0 on an error.
int PortOfSocket(int socket);

}  // namespace flotilla
