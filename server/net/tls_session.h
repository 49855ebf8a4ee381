// TlsSession: the server's end of one TLS connection, on a socket that does not block. Not
// thread-safe.
#pragma once

#include <openssl/ssl.h>

#include <span>
#include <string>
#include <string_view>

#include "base/openssl_handles.h"
#include "server/net/client_verifier.h"
#include "server/net/socket_loop.h"

namespace flotilla {

class TlsSession {
 public:
  using Progress = Socket::Progress;

  // A context needs these before it makes sessions.
  static void SetCallbacks(SSL_CTX& context);

  // It does not own the descriptor. `verifier` outlives it.
  TlsSession(int descriptor, SSL_CTX& context, ClientVerifier* verifier, bool offers_http2);
  TlsSession(const TlsSession&) = delete;
  TlsSession& operator=(const TlsSession&) = delete;

  // kMade once the handshake is complete.
  Progress Handshake();
  // Both move up to one record. A write that was blocked must be repeated with the same bytes
  // first.
  Socket::Transfer Read(std::span<char> block);
  Socket::Transfer Write(std::string_view data);
  void Close();

  bool chose_http2() const;
  // Empty if the client has no valid certificate. Unless the server requires one, that is no error.
  const std::string& certificate_name() const { return certificate_name_; }
  // Such a client may use HTTP like one without a certificate, but not gRPC.
  bool has_invalid_certificate() const { return has_invalid_certificate_; }

 private:
  static int VerifyClient(X509_STORE_CTX* store, void* unused);
  static int ChooseProtocol(SSL* ssl, const unsigned char** chosen, unsigned char* chosen_bytes,
                            const unsigned char* offered, unsigned offered_bytes, void* unused);
  Progress ProgressOf(int result) const;

  const openssl::Handle<SSL, SSL_free> ssl_;
  ClientVerifier* const verifier_;
  const bool offers_http2_;
  std::string certificate_name_;
  bool has_invalid_certificate_ = false;
};

}  // namespace flotilla
