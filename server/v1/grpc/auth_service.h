// AuthService: flotilla.v1.Auth over gRPC's callback API.
#pragma once

#include <grpcpp/grpcpp.h>

#include <memory>
#include <string>

#include "flotilla/v1/auth.grpc.pb.h"
#include "node/node.h"
#include "server/auth/passwords.h"
#include "server/v1/codec/auth_codec.h"
#include "server/v1/grpc/call_gate.h"

namespace flotilla {

struct AuthServiceOptions {
  Duration default_timeout = std::chrono::seconds(10);
  // The node refuses plaintext.
  bool tls_required = false;
  // The common name of the nodes' certificates, which no user may have.
  std::string node_names;
  // The etcd front end converts its users. The second argument is `node_names`.
  StatusOr<ImportedAccounts> (*import_etcd_users)(const v1::ImportEtcdUsersRequest&,
                                                  const std::string&, auth::Policy&) = nullptr;
};

// The pointers outlive the service.
std::unique_ptr<v1::Auth::CallbackService> MakeAuthService(AuthServiceOptions options, Node* node,
                                                           auth::AccessControl* control,
                                                           auth::Passwords* passwords,
                                                           CallGate gate);

}  // namespace flotilla
