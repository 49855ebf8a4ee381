#include "server/net/server_tls.h"

#include <fcntl.h>
#include <fmt/chrono.h>
#include <fmt/format.h>
#include <openssl/err.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <span>
#include <utility>

#include "base/openssl_handles.h"
#include "base/tls_verifier.h"
#include "server/net/greeting.h"
#include "server/net/tls_session.h"

namespace flotilla {
namespace {

constexpr unsigned kGrpcIdentityPollSeconds = 1;

StatusOr<std::shared_ptr<SSL_CTX>> NewServerContext(const TlsMaterial& material,
                                                    const TlsProtocol& protocol) {
  std::shared_ptr<SSL_CTX> owner(SSL_CTX_new(TLS_server_method()), SSL_CTX_free);
  SSL_CTX* const context = owner.get();
  const std::vector<openssl::Certificate> chain = openssl::ParseCertificates(material.chain);
  const char* const ciphers = protocol.ciphers.empty() ? "DEFAULT" : protocol.ciphers.c_str();
  bool usable = context != nullptr && SSL_CTX_use_certificate(context, chain.front().get()) == 1 &&
                SSL_CTX_use_PrivateKey(context, openssl::ParseKey(material.key).get()) == 1 &&
                SSL_CTX_set_cipher_list(context, ciphers) == 1;
  for (const openssl::Certificate& one : std::span(chain).subspan(1)) {
    usable = usable && SSL_CTX_add1_chain_cert(context, one.get()) == 1;
  }
  // A browser chooses its certificate by these.
  for (const openssl::Certificate& one : openssl::ParseCertificates(material.authorities)) {
    usable = usable && SSL_CTX_add_client_CA(context, one.get()) == 1;
  }
  if (!usable) {
    const char* const reason = ERR_reason_error_string(ERR_peek_last_error());
    ERR_clear_error();
    return Error(Reason::kBadRequest, fmt::format("OpenSSL cannot use the TLS certificate: {}",
                                                  reason == nullptr ? "no reason" : reason));
  }
  SSL_CTX_set_min_proto_version(context, protocol.only_tls13 ? TLS1_3_VERSION : TLS1_2_VERSION);
  // A resumed session would skip the verification of the client.
  SSL_CTX_set_options(context,
                      SSL_OP_NO_TICKET | SSL_OP_NO_RENEGOTIATION | SSL_OP_IGNORE_UNEXPECTED_EOF);
  SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
  SSL_CTX_set_num_tickets(context, 0);
  SSL_CTX_set_mode(context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER |
                                SSL_MODE_RELEASE_BUFFERS);
  if (!material.authorities.empty()) SSL_CTX_set_verify(context, SSL_VERIFY_PEER, nullptr);
  TlsSession::SetCallbacks(*context);
  return owner;
}

}  // namespace

ServerTls::ServerTls(Options options, std::shared_ptr<Tls> tls, const Clock* clock,
                     std::shared_ptr<spdlog::logger> logger)
    : options_(std::move(options)),
      tls_(std::move(tls)),
      logger_(std::move(logger)),
      clients_(options_.clients, tls_, clock, logger_) {}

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
  const StatusOr<CertificatePath> path =
      VerifyCertificate(*material, material->chain, TlsRole::kServer, options_.advertised_address);
  const std::int64_t expiry = path.ok() ? path->expiry : material->expiry;
  ASSIGN_OR_RETURN(std::shared_ptr<SSL_CTX> context,
                   NewServerContext(*material, options_.protocol));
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
  {
    const MutexLock lock(mutex_);
    context_ = std::move(context);
  }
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
  return changed && clients_.RevokesAccepted(*material);
}

bool ServerTls::AcceptsVersionOf(std::string_view greeting) const {
  // OpenSSL chooses the highest version that the client offers.
  return !options_.protocol.only_tls13 || OffersTls13(greeting);
}

std::shared_ptr<SSL_CTX> ServerTls::context() const {
  const MutexLock lock(mutex_);
  return context_;
}

std::shared_ptr<grpc::ServerCredentials> ServerTls::Credentials() {
  namespace api = grpc::experimental;
  const std::string path = fmt::format("/proc/self/fd/{}", identity_file_);
  api::TlsServerCredentialsOptions options(
      std::make_shared<api::FileWatcherCertificateProvider>(path, path, kGrpcIdentityPollSeconds));
  options.watch_identity_key_cert_pairs();
  options.set_cert_request_type(
      tls_->material()->authorities.empty() ? GRPC_SSL_DONT_REQUEST_CLIENT_CERTIFICATE
      : clients_.requires_certificate()
          ? GRPC_SSL_REQUEST_AND_REQUIRE_CLIENT_CERTIFICATE_BUT_DONT_VERIFY
          : GRPC_SSL_REQUEST_CLIENT_CERTIFICATE_BUT_DONT_VERIFY);
  options.set_certificate_verifier(TlsVerifier::Of(
      [this](const std::string& chain) { return clients_.Verify(chain).status(); }));
  return api::TlsServerCredentials(options);
}

}  // namespace flotilla
