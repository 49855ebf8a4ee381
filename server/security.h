// Security: the parts of a server that identify callers, limit them and write the audit log.
//
// Construct it before the services, and destroy it after them and after the executor has stopped.
#pragma once

#include <spdlog/logger.h>

#include <memory>

#include "base/log_queue.h"
#include "node/node.h"
#include "server/auth/passwords.h"
#include "server/config/config.h"
#include "server/net/http_server.h"
#include "server/net/pending_connections.h"
#include "server/node_tls.h"
#include "server/v1/grpc/call_gate.h"

namespace flotilla {

class Security {
 public:
  // The pointers outlive this object's use.
  struct World {
    Executor* executor = nullptr;
    const Clock* clock = nullptr;
    Node* node = nullptr;
    const NodeTls* tls = nullptr;
    // The output of the node's log.
    std::shared_ptr<LogQueue> log;
  };
  Security(const Config& config, World world);

  // Opens --audit-log, if it is given. Call it again after the file was moved away.
  Status OpenAuditLog();

  auth::AccessControl& control() { return control_; }
  auth::Passwords& passwords() { return passwords_; }
  CallGate gate();

  // Call it periodically, because a starting node does not yet know whether authentication is on.
  // One thread at a time.
  void WarnOnceOfOpenAccess(spdlog::logger& logger);

  // Any thread may call the rest.
  // Whether clients use TLS, but need neither a certificate nor a user.
  bool AdmitsAnonymousTls() { return admits_without_certificate_ && !control_.enforced(); }
  void OnAuthenticated(const std::string& address) { pending_.OnAuthenticated(address); }
  void OnConnection(int descriptor);
  grpc::Status AdmitPeer(const grpc::CallbackServerContext& context);
  static auth::Credentials CredentialsOf(const HttpServer::Request& request);
  Status AdmitHttp(const HttpServer::Request& request);
  // Its part of the metrics page, which is empty until authentication has been on.
  std::string RenderMetrics();

 private:
  const World world_;
  const bool admits_without_certificate_;
  const bool plaintext_only_for_peers_;
  const std::string audit_path_;
  // Null without --audit-log.
  const std::shared_ptr<LogQueue> audit_file_;
  auth::AuditLog audit_;
  auth::AccessControl control_;
  auth::Passwords passwords_;
  PendingConnections pending_;
  bool warned_of_plaintext_ = false;
  bool warned_of_anonymous_ = false;
};

}  // namespace flotilla
