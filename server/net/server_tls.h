// ServerTls: a server's side of TLS with one set of certificates, and the reloading of those.
//
// gRPC changes a server's certificate only by polling a file, and does not check that the key fits.
// So it polls a file in memory, which this class replaces atomically with checked contents.
//
// Reload() runs on one strand. Any thread may call the other methods.
#pragma once

#include <grpcpp/security/server_credentials.h>
#include <openssl/ssl.h>
#include <spdlog/logger.h>

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "base/mutex.h"
#include "server/net/client_verifier.h"
#include "server/net/tls_protocol.h"

namespace flotilla {

class ServerTls {
 public:
  struct Options {
    // If the certificate is from one of the trusted authorities, it is valid for this address.
    std::string advertised_address;
    TlsProtocol protocol = {};
    ClientVerifier::Options clients = {};
  };
  // `clock` outlives the gRPC server.
  static StatusOr<std::unique_ptr<ServerTls>> Start(Options options, std::shared_ptr<Tls> tls,
                                                    const Clock* clock,
                                                    std::shared_ptr<spdlog::logger> logger);
  ~ServerTls();
  ServerTls(const ServerTls&) = delete;
  ServerTls& operator=(const ServerTls&) = delete;

  // gRPC cannot be told the lowest version, so its connections must pass this check first.
  bool AcceptsVersionOf(std::string_view greeting) const;
  std::shared_ptr<grpc::ServerCredentials> Credentials();
  // The same for OpenSSL, without the verification of clients. It follows the certificate.
  std::shared_ptr<SSL_CTX> context() const;
  ClientVerifier& clients() { return clients_; }

  // Reads the files again, and logs a change or a new error. Returns whether a certificate that a
  // client has used is now revoked.
  bool Reload();
  // When the certificate in use or one of its authorities expires, in Unix seconds.
  std::int64_t expiry() const { return expiry_.load(); }

 private:
  ServerTls(Options options, std::shared_ptr<Tls> tls, const Clock* clock,
            std::shared_ptr<spdlog::logger> logger);
  Status Publish(const std::shared_ptr<const TlsMaterial>& material);

  const Options options_;
  const std::shared_ptr<Tls> tls_;
  const std::shared_ptr<spdlog::logger> logger_;
  ClientVerifier clients_;
  // The file in memory.
  int identity_file_ = -1;
  std::shared_ptr<const TlsMaterial> published_;
  Status last_error_;
  std::atomic<std::int64_t> expiry_{0};
  mutable Mutex mutex_;
  std::shared_ptr<SSL_CTX> context_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
