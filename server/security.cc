#include "server/security.h"

#include <fmt/format.h>
#include <spdlog/formatter.h>

#include <functional>
#include <string_view>
#include <utility>

#include "node/auth/policy_edits.h"
#include "server/auth/http_access.h"
#include "server/metrics/families.h"

namespace flotilla {
namespace {

// Writes JSON as it is. The only other message is the queue's own report of dropped lines.
class AuditFormatter final : public spdlog::formatter {
 public:
  void format(const spdlog::details::log_msg& message, spdlog::memory_buf_t& out) override {
    const std::string_view text(message.payload.data(), message.payload.size());
    const std::string line = text.starts_with('{')
                                 ? std::string(text)
                                 : fmt::format(R"({{"event":"dropped","message":"{}"}})", text);
    out.append(line.data(), line.data() + line.size());
    out.push_back('\n');
  }
  std::unique_ptr<spdlog::formatter> clone() const override {
    return std::make_unique<AuditFormatter>();
  }
};

// The lines go straight to the queue, so --log-level does not hide them.
auth::AuditLog::Write AuditWriter(const std::shared_ptr<LogQueue>& file,
                                  const Security::World& world, bool etcd_rules) {
  if (file != nullptr) {
    file->set_formatter(std::make_unique<AuditFormatter>());
    return [file](const std::string& line, bool important) {
      file->log({"", important ? spdlog::level::critical : spdlog::level::info, line});
    };
  }
  if (!world.tls->enabled() && !etcd_rules) return [](const std::string&, bool) {};
  return [log = world.log](const std::string& line, bool) {
    log->log({"", spdlog::level::info, "audit " + line});
  };
}

void StorePolicySeed(Node* node, auth::PolicySeed seed, MonoTime deadline, Closure done) {
  auto edit = [seed = std::move(seed)](const DirectoryImage& image) {
    return auth::EditPolicy(image, [](auth::Policy&) { return absl::OkStatus(); }, seed);
  };
  node->ChangeDirectory(ChangeAccessCall{std::move(edit)}, deadline,
                        [done = std::move(done)](const DirectoryAnswer&) mutable { done(); });
}

}  // namespace

Security::Security(const Config& config, World world)
    : world_(std::move(world)),
      admits_without_certificate_(config.tls.enabled() && !config.tls.requires_certificate),
      plaintext_only_for_peers_(config.tls.peers == PeerTls::kOff),
      audit_path_(config.access.audit_log),
      audit_file_(audit_path_.empty() ? nullptr : std::make_shared<LogQueue>()),
      audit_(world_.clock, AuditWriter(audit_file_, world_, config.access.etcd_rules)),
      control_({.tls = config.tls.required(),
                .staleness_max = config.access.staleness,
                .limits = {.requests_per_second = config.access.requests_per_second,
                           .streams = config.access.streams,
                           .transactions = config.access.transactions},
                .etcd_rules = config.access.etcd_rules,
                .bcrypt_cost = config.access.bcrypt_cost,
                .on_by_default = config.access.on_by_default,
                .certificates_name_users = config.tls.certificates_name_users,
                .token_lifetime = config.access.token_lifetime},
               {.executor = world_.executor,
                .clock = world_.clock,
                .audit = &audit_,
                .directory = std::bind_front(&Node::DirectoryView, world_.node),
                .refresh = std::bind_front(&Node::RefreshDirectory, world_.node),
                .store_seed = std::bind_front(StorePolicySeed, world_.node)}),
      passwords_(&control_, world_.executor, config.access.token_lifetime),
      pending_(config.access.unauthenticated_connections) {}

std::string Security::RenderMetrics() {
  const auth::AuditLog::Counts counts = audit_.counts();
  if (!control_.policy()->enabled() && counts.denials + counts.failed_logins == 0) return "";
  Families out;
  out.Counter("flotilla_auth_denials_total", "Requests refused for their credentials or rights",
              static_cast<double>(counts.denials));
  out.Counter("flotilla_auth_failed_logins_total", "Logins that were refused",
              static_cast<double>(counts.failed_logins));
  return out.Text();
}

Status Security::OpenAuditLog() {
  return audit_file_ ? audit_file_->OpenFile(audit_path_) : absl::OkStatus();
}

void Security::WarnOnceOfOpenAccess(spdlog::logger& logger) {
  if (!warned_of_plaintext_ && control_.policy()->enabled() && !control_.CheckMayEnable().ok()) {
    warned_of_plaintext_ = true;
    logger.error(
        "authentication is on, but this node accepts plaintext, so a client could impersonate a "
        "node: restart it with --tls-dir and without --tls-mode");
  }
  if (!warned_of_anonymous_ && AdmitsAnonymousTls()) {
    warned_of_anonymous_ = true;
    logger.warn(
        "TLS is on, but clients need neither a certificate nor a user, so any client has full "
        "access: add --tls-client-auth require, or turn authentication on");
  }
}

CallGate Security::gate() {
  return {&control_, std::bind_front(&PendingConnections::OnAuthenticated, &pending_),
          plaintext_only_for_peers_};
}

void Security::OnConnection(int descriptor) {
  if (control_.known() && control_.enforced()) pending_.Add(descriptor);
}

grpc::Status Security::AdmitPeer(const grpc::CallbackServerContext& context) {
  grpc::Status admitted = world_.tls->AdmitPeer(context);
  if (admitted.ok()) {
    pending_.OnAuthenticated(ClientAddressOf(context));
  } else {
    audit_.Record({.address = ClientAddressOf(context),
                   .action = "Peer",
                   .outcome = Error(Reason::kPermissionDenied, admitted.error_message())});
  }
  return admitted;
}

auth::Credentials Security::CredentialsOf(const HttpServer::Request& request) {
  return {request.client.address, request.client.tls, request.client.certificate_name};
}

Status Security::AdmitHttp(const HttpServer::Request& request) {
  return auth::AdmitHttp(control_, passwords_, CredentialsOf(request), request.authorization,
                         request.path);
}

}  // namespace flotilla
