#include "base/tls.h"

#include <grpcpp/security/credentials.h>
#include <openssl/crypto.h>

#include <utility>
#include <vector>

#include "base/certificates.h"
#include "base/tls_verifier.h"

namespace flotilla {
namespace {

// gRPC's threads may still be ending when main() returns. OpenSSL's exit handler would free their
// state while they do so too (gRPC issue 38539). This must precede every other use of OpenSSL.
[[maybe_unused]] const int kOpenSslOutlivesMain =
    OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, nullptr);

}  // namespace

TlsFiles TlsFiles::InDirectory(const std::string& directory, const std::string& name) {
  const std::string prefix = directory.ends_with('/') ? directory : directory + "/";
  return {.ca = prefix + "ca.crt", .cert = prefix + name + ".crt", .key = prefix + name + ".key"};
}

Tls::Tls(TlsFiles files, Check check) : files_(std::move(files)), check_(std::move(check)) {}

StatusOr<std::shared_ptr<Tls>> Tls::Open(TlsFiles files, Check check) {
  std::shared_ptr<Tls> tls(new Tls(std::move(files), std::move(check)));
  RETURN_IF_ERROR(tls->Reload());
  return tls;
}

Status Tls::Reload() {
  const std::lock_guard reloading(reload_mutex_);
  ASSIGN_OR_RETURN(TlsMaterial loaded, LoadTlsMaterial(files_));
  if (const auto current = material(); current && *current == loaded) return absl::OkStatus();
  if (check_) RETURN_IF_ERROR(check_(loaded));
  const std::lock_guard lock(mutex_);
  material_ = std::make_shared<const TlsMaterial>(std::move(loaded));
  return absl::OkStatus();
}

std::shared_ptr<const TlsMaterial> Tls::material() const {
  const std::lock_guard lock(mutex_);
  return material_;
}

std::shared_ptr<grpc::ChannelCredentials> Tls::CredentialsFor(const std::string& address) {
  namespace api = grpc::experimental;
  Reload().IgnoreError();
  const std::shared_ptr<const TlsMaterial> now = material();
  std::vector<api::IdentityKeyCertPair> identity;
  if (!now->chain.empty()) identity.push_back({now->key, now->chain});
  api::TlsChannelCredentialsOptions options;
  options.set_certificate_provider(
      std::make_shared<api::StaticDataCertificateProvider>(now->authorities, identity));
  // Without these, gRPC would look for the system's authorities, and fail if there are none.
  options.watch_root_certs();
  if (!identity.empty()) options.watch_identity_key_cert_pairs();
  options.set_verify_server_certs(false);
  options.set_check_call_host(false);
  options.set_certificate_verifier(
      TlsVerifier::Of([self = shared_from_this(), address](const std::string& chain) {
        self->Reload().IgnoreError();
        return VerifyCertificate(*self->material(), chain, TlsRole::kServer, address).status();
      }));
  return api::TlsCredentials(options);
}

}  // namespace flotilla
