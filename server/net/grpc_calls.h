// Helpers for the calls of every gRPC front end.
#pragma once

#include <grpc/grpc.h>
#include <grpc/grpc_security_constants.h>
#include <grpcpp/server_context.h>

#include <memory>
#include <string>
#include <vector>

#include "absl/strings/str_replace.h"
#include "server/net/remote_client.h"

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

// The first value of a property of the connection, or nothing.
inline std::string PropertyOf(const grpc::AuthContext& peer, const char* name) {
  const std::vector<grpc::string_ref> values = peer.FindPropertyValues(name);
  return values.empty() ? "" : std::string(values[0].data(), values[0].size());
}

inline RemoteClient GrpcClientOf(const grpc::ServerContextBase& context) {
  RemoteClient client{.address = ClientAddressOf(context)};
  const std::shared_ptr<const grpc::AuthContext> peer = context.auth_context();
  if (peer == nullptr) return client;
  const std::string security = PropertyOf(*peer, GRPC_TRANSPORT_SECURITY_TYPE_PROPERTY_NAME);
  client.tls = security == "tls" || security == "ssl";
  for (const char* const name : {GRPC_X509_CN_PROPERTY_NAME, GRPC_PEER_URI_PROPERTY_NAME,
                                 GRPC_PEER_DNS_PROPERTY_NAME, GRPC_PEER_EMAIL_PROPERTY_NAME}) {
    if (!client.tls || !client.certificate_name.empty()) break;
    client.certificate_name = PropertyOf(*peer, name);
  }
  return client;
}

}  // namespace flotilla
