// ServerTls: a node's side of TLS on its gRPC port, and the reloading of its certificates.
//
// gRPC changes a server's certificate only by polling a file, and does not check that the key fits.
// So it polls a file in memory, which this class replaces atomically with checked contents.
//
// Reload() and published() run on one strand. Any thread may call the other methods.
#pragma once

#include <grpcpp/security/server_credentials.h>
#include <grpcpp/server_context.h>
#include <spdlog/logger.h>

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>

#include "base/certificates.h"
#include "base/clock.h"
#include "base/tls.h"

namespace flotilla {

class ServerTls {
 public:
  struct Options {
    // The common name of the nodes' certificates.
    std::string node_name;
    std::string advertised_address;
  };
  // `clock` outlives the gRPC server.
  static StatusOr<std::unique_ptr<ServerTls>> Start(Options options, std::shared_ptr<Tls> tls,
                                                    const Clock* clock,
                                                    std::shared_ptr<spdlog::logger> logger);
  ~ServerTls();
  ServerTls(const ServerTls&) = delete;
  ServerTls& operator=(const ServerTls&) = delete;

  // A client may come without a certificate, but not with a bad one.
  std::shared_ptr<grpc::ServerCredentials> Credentials();
  // Refuses a call over TLS whose caller has no node certificate. It admits plaintext calls.
  grpc::Status AdmitPeer(const grpc::CallbackServerContext& context) const;
  // The common name of a client's certificate, or nothing unless it is valid.
  std::string CommonNameOfClient(const std::string& chain);

  // Reads the files again, and logs a change or a new error. Returns whether published() is new.
  bool Reload();
  const std::shared_ptr<const TlsMaterial>& published() const { return published_; }
  // When the certificate in use or one of its authorities expires, in Unix seconds.
  std::int64_t expiry() const { return expiry_.load(); }

 private:
  ServerTls(Options options, std::shared_ptr<Tls> tls, const Clock* clock,
            std::shared_ptr<spdlog::logger> logger);
  Status Publish(const std::shared_ptr<const TlsMaterial>& material);
  Status CheckClient(const std::string& chain);

  const Options options_;
  const std::shared_ptr<Tls> tls_;
  const Clock* const clock_;
  const std::shared_ptr<spdlog::logger> logger_;
  // The file in memory.
  int identity_file_ = -1;
  std::shared_ptr<const TlsMaterial> published_;
  Status last_error_;
  std::atomic<std::int64_t> expiry_{0};
  std::atomic<MonoTime> next_refusal_logged_{};
};

}  // namespace flotilla
