// Lets a function decide on the other side's certificates in gRPC's TLS handshake.
//
// gRPC's own verification reports only that the handshake failed. With it turned off, the handshake
// still proves that the other side holds the certificate's key, and VerifyCertificate() does the
// rest and names the cause.
#pragma once

#include <grpcpp/security/tls_certificate_verifier.h>

#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "base/status.h"

namespace flotilla {

class TlsVerifier final : public grpc::experimental::ExternalCertificateVerifier {
 public:
  // `chain` starts with the other side's own certificate, and is empty if it has sent none.
  using Decide = std::function<Status(const std::string& chain)>;
  using Request = grpc::experimental::TlsCustomVerificationCheckRequest;

  static std::shared_ptr<grpc::experimental::CertificateVerifier> Of(Decide decide) {
    return Create<TlsVerifier>(std::move(decide));
  }
  explicit TlsVerifier(Decide decide) : decide_(std::move(decide)) {}

  bool Verify(Request* request, std::function<void(grpc::Status)> /*later*/,
              grpc::Status* now) override {
    std::string chain(request->peer_cert().begin(), request->peer_cert().end());
    if (!chain.empty()) {
      chain.append(request->peer_cert_full_chain().begin(), request->peer_cert_full_chain().end());
    }
    const Status decided = decide_(chain);
    *now = decided.ok()
               ? grpc::Status::OK
               : grpc::Status(grpc::StatusCode::UNAUTHENTICATED, std::string(MessageOf(decided)));
    return true;
  }
  void Cancel(Request* /*request*/) override {}

 private:
  const Decide decide_;
};

}  // namespace flotilla
