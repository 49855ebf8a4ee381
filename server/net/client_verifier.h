// ClientVerifier: decides on the certificates that clients present to one server. Any thread.
#pragma once

#include <spdlog/logger.h>

#include <deque>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/certificates.h"
#include "base/clock.h"
#include "base/mutex.h"
#include "server/net/certificate_names.h"

namespace flotilla {

class ClientVerifier {
 public:
  struct Options {
    bool requires_certificate = false;
    // If there are any, one of them must admit the certificate.
    std::vector<CertificateNames> allowed = {};
  };
  // `clock` outlives it.
  ClientVerifier(Options options, std::shared_ptr<Tls> tls, const Clock* clock,
                 std::shared_ptr<spdlog::logger> logger)
      : options_(std::move(options)),
        tls_(std::move(tls)),
        clock_(clock),
        logger_(std::move(logger)) {}

  bool requires_certificate() const { return options_.requires_certificate; }
  // `chain` is PEM, and empty if the client has sent none. Returns the certificate's name, and logs
  // a refusal.
  StatusOr<std::string> Verify(const std::string& chain);
  // Whether `material` revokes a certificate that was accepted earlier. It reports each only once.
  bool RevokesAccepted(const TlsMaterial& material);

 private:
  StatusOr<std::string> Decide(const std::string& chain);
  void Remember(CertificatePath path);

  const Options options_;
  const std::shared_ptr<Tls> tls_;
  const Clock* const clock_;
  const std::shared_ptr<spdlog::logger> logger_;

  Mutex mutex_;
  // A resumed session has only the client's own certificate, so the intermediate authorities of
  // earlier handshakes complete its chain. The most recently used is last.
  std::deque<std::string> intermediates_ ABSL_GUARDED_BY(mutex_);
  // See CertificatePath::ids. Once it is full, any new revocation may concern an accepted one.
  std::set<std::string> accepted_ ABSL_GUARDED_BY(mutex_);
  std::set<std::string> revoked_ ABSL_GUARDED_BY(mutex_);
  MonoTime next_refusal_logged_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
