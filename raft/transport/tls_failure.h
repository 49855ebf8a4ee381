// Recognizes the failures of a call that TLS, or its absence, has caused.
#pragma once

#include <grpcpp/support/status.h>

#include <string>

namespace flotilla::raft {

// The cause in plain words; empty if the failure is of another kind.
inline std::string TlsCauseOf(const grpc::Status& status) {
  const std::string message = status.error_message();
  // OpenSSL's words for a plaintext response to a TLS handshake.
  if (message.contains("wrong version number")) return "the node does not use TLS";
  if (!message.contains("TLS")) return "";
  const std::size_t colon = message.rfind(": ");
  return colon == std::string::npos ? message : message.substr(colon + 2);
}

// Whether the other side runs with other TLS settings. An alias of this node never does.
inline bool HasOtherTlsSettings(const grpc::Status& status) {
  const std::string cause = TlsCauseOf(status);
  return cause.contains("does not use TLS") || cause.contains("needs TLS") ||
         cause.contains("unknown authority");
}

}  // namespace flotilla::raft
