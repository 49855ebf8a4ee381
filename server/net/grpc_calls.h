// Helpers for the calls of every gRPC front end.
#pragma once

#include <grpc/grpc.h>
#include <grpc/grpc_security_constants.h>
#include <grpcpp/server_context.h>

#include <memory>
#include <string>
#include <vector>

#include "absl/strings/str_replace.h"

namespace flotilla {

// HOST:PORT of the call's client.
inline std::string ClientAddressOf(const grpc::ServerContextBase& context) {
  // It is a URI, such as ipv6:%5B::1%5D:7101.
  const std::string peer = context.peer();
  return absl::StrReplaceAll(peer.substr(peer.find(':') + 1), {{"%5B", "["}, {"%5D", "]"}});
}

// Ends the call for its client, and fails its reads. The server must still finish it.
inline void CancelCall(grpc_call* call, const grpc::Status& error) {
  grpc_call_cancel_with_status(call, static_cast<grpc_status_code>(error.error_code()),
                               error.error_message().c_str(), nullptr);
}

struct GrpcClient {
  std::string address;
  bool tls = false;
  // Of its certificate, which the handshake has verified.
  std::string common_name = {};
};

inline GrpcClient GrpcClientOf(const grpc::ServerContextBase& context) {
  const std::shared_ptr<const grpc::AuthContext> peer = context.auth_context();
  if (peer == nullptr) return {.address = ClientAddressOf(context)};
  const auto only = [&](const char* property) {
    const std::vector<grpc::string_ref> values = peer->FindPropertyValues(property);
    return values.size() == 1 ? std::string(values[0].data(), values[0].size()) : "";
  };
  const std::string security = only(GRPC_TRANSPORT_SECURITY_TYPE_PROPERTY_NAME);
  return {.address = ClientAddressOf(context),
          .tls = security == "tls" || security == "ssl",
          .common_name = only(GRPC_X509_CN_PROPERTY_NAME)};
}

}  // namespace flotilla
