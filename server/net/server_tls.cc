#include "server/net/server_tls.h"

#include <fcntl.h>
#include <fmt/chrono.h>
#include <fmt/format.h>
#include <grpc/grpc_security_constants.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <utility>

#include "base/openssl_handles.h"
#include "base/tls_verifier.h"

namespace flotilla {
namespace {

constexpr unsigned kGrpcIdentityPollSeconds = 1;
// Strangers can cause refusals, and must not be able to flood the log.
constexpr Duration kRefusalLogPause = std::chrono::seconds(1);

}  // namespace

ServerTls::ServerTls(Options options, std::shared_ptr<Tls> tls, const Clock* clock,
                     std::shared_ptr<spdlog::logger> logger)
    : options_(std::move(options)),
      tls_(std::move(tls)),
      clock_(clock),
      logger_(std::move(logger)) {}

ServerTls::~ServerTls() {
  if (identity_file_ >= 0) close(identity_file_);
}

StatusOr<std::unique_ptr<ServerTls>> ServerTls::Start(Options options, std::shared_ptr<Tls> tls,
                                                      const Clock* clock,
                                                      std::shared_ptr<spdlog::logger> logger) {
  std::unique_ptr<ServerTls> server(
      new ServerTls(std::move(options), std::move(tls), clock, std::move(logger)));
  RETURN_IF_ERROR(server->Publish(server->tls_->material()));
  return server;
}

Status ServerTls::Publish(const std::shared_ptr<const TlsMaterial>& material) {
  ASSIGN_OR_RETURN(const std::int64_t expiry,
                   VerifyCertificate(material->authorities, material->chain, TlsRole::kServer,
                                     options_.advertised_address));
  const std::string identity = material->key + material->chain;
  const int file = memfd_create("tls-identity", MFD_CLOEXEC);
  const bool stored =
      file >= 0 && std::cmp_equal(write(file, identity.data(), identity.size()), identity.size()) &&
      (identity_file_ < 0 || dup3(file, identity_file_, O_CLOEXEC) >= 0);
  const int error = errno;
  if (stored && identity_file_ < 0) {
    identity_file_ = file;
  } else if (file >= 0) {
    close(file);
  }
  if (!stored) {
    return Error(Reason::kInternal,
                 fmt::format("cannot pass the certificate to gRPC: {}", std::strerror(error)));
  }
  published_ = material;
  expiry_ = expiry;
  logger_->info("loaded the TLS certificates, which are valid until {:%Y-%m-%dT%H:%M:%SZ}",
                fmt::gmtime(static_cast<std::time_t>(expiry)));
  return absl::OkStatus();
}

bool ServerTls::Reload() {
  Status status = tls_->Reload();
  const std::shared_ptr<const TlsMaterial> material = tls_->material();
  const bool changed = material != published_;
  if (changed) status.Update(Publish(material));
  if (std::exchange(last_error_, status) != status && !status.ok()) {
    logger_->warn("{}; the TLS certificates that were loaded last stay in use", MessageOf(status));
  }
  return changed && material == published_;
}

Status ServerTls::CheckClient(const std::string& chain) {
  if (chain.empty()) return absl::OkStatus();
  Status verified =
      VerifyCertificate(tls_->material()->authorities, chain, TlsRole::kClient).status();
  if (const MonoTime now = clock_->Now(); !verified.ok() && now >= next_refusal_logged_.load()) {
    next_refusal_logged_ = now + kRefusalLogPause;
    logger_->warn("refused a connection: {}", MessageOf(verified));
  }
  return verified;
}

std::string ServerTls::CommonNameOfClient(const std::string& chain) {
  if (chain.empty() || !CheckClient(chain).ok()) return "";
  return openssl::CommonNameOf(*openssl::ParseCertificates(chain).front());
}

std::shared_ptr<grpc::ServerCredentials> ServerTls::Credentials() {
  namespace api = grpc::experimental;
  const std::string path = fmt::format("/proc/self/fd/{}", identity_file_);
  api::TlsServerCredentialsOptions options(
      std::make_shared<api::FileWatcherCertificateProvider>(path, path, kGrpcIdentityPollSeconds));
  options.watch_identity_key_cert_pairs();
  options.set_cert_request_type(GRPC_SSL_REQUEST_CLIENT_CERTIFICATE_BUT_DONT_VERIFY);
  options.set_certificate_verifier(TlsVerifier::Of(std::bind_front(&ServerTls::CheckClient, this)));
  return api::TlsServerCredentials(options);
}

grpc::Status ServerTls::AdmitPeer(const grpc::CallbackServerContext& context) const {
  const std::shared_ptr<const grpc::AuthContext> caller = context.auth_context();
  const auto has = [&](const char* property, const std::string& value) {
    const std::vector<grpc::string_ref> values = caller->FindPropertyValues(property);
    return values.size() == 1 && values.front() == grpc::string_ref(value);
  };
  if (caller && (has(GRPC_X509_CN_PROPERTY_NAME, options_.node_name) ||
                 has(GRPC_TRANSPORT_SECURITY_TYPE_PROPERTY_NAME, "insecure"))) {
    return grpc::Status::OK;
  }
  return {grpc::StatusCode::PERMISSION_DENIED, "the peer service needs a node's TLS certificate"};
}

}  // namespace flotilla
