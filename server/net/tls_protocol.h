// The versions and cipher suites of TLS that a node accepts.
#pragma once

#include <string>
#include <string_view>

#include "base/status.h"

namespace flotilla {

struct TlsProtocol {
  bool only_tls13 = false;
  // The suites of TLS 1.2, as an OpenSSL cipher list. Empty means the libraries' defaults.
  std::string ciphers = {};

  // Takes IANA names, separated by commas. Those of TLS 1.3 are always enabled.
  Status SetCiphers(std::string_view names);
  // gRPC takes its cipher list from the environment. Call this before the process starts a thread.
  void ExportToGrpc() const;
};

}  // namespace flotilla
