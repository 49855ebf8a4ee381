#include "server/net/tls_session.h"

#include <openssl/err.h>

#include <string_view>

#include "base/check.h"

namespace flotilla {

void TlsSession::SetCallbacks(SSL_CTX& context) {
  SSL_CTX_set_cert_verify_callback(&context, VerifyClient, nullptr);
  SSL_CTX_set_alpn_select_cb(&context, ChooseProtocol, nullptr);
}

TlsSession::TlsSession(int descriptor, SSL_CTX& context, ClientVerifier* verifier,
                       bool offers_http2)
    : ssl_(SSL_new(&context)), verifier_(verifier), offers_http2_(offers_http2) {
  CHECK(ssl_ != nullptr && SSL_set_fd(ssl_.get(), descriptor) == 1);
  SSL_set_app_data(ssl_.get(), this);
  SSL_set_read_ahead(ssl_.get(), 1);
  if (verifier_->requires_certificate()) {
    SSL_set_verify(ssl_.get(), SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nullptr);
  }
}

int TlsSession::VerifyClient(X509_STORE_CTX* store, void* /*unused*/) {
  const auto* const ssl =
      static_cast<SSL*>(X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx()));
  TlsSession& session = *static_cast<TlsSession*>(SSL_get_app_data(ssl));
  std::string chain = openssl::ToPem(*X509_STORE_CTX_get0_cert(store));
  const STACK_OF(X509)* const sent = X509_STORE_CTX_get0_untrusted(store);
  for (int i = 0; i < sk_X509_num(sent); ++i) chain += openssl::ToPem(*sk_X509_value(sent, i));
  const StatusOr<std::string> name = session.verifier_->Verify(chain);
  session.certificate_name_ = name.value_or("");
  session.has_invalid_certificate_ = !name.ok();
  if (name.ok() || !session.verifier_->requires_certificate()) return 1;
  X509_STORE_CTX_set_error(store, X509_V_ERR_CERT_REJECTED);
  return 0;
}

int TlsSession::ChooseProtocol(SSL* ssl, const unsigned char** chosen, unsigned char* chosen_bytes,
                               const unsigned char* offered, unsigned offered_bytes,
                               void* /*unused*/) {
  const bool offers_http2 = static_cast<TlsSession*>(SSL_get_app_data(ssl))->offers_http2_;
  const std::string_view own = offers_http2 ? "\x02h2\x08http/1.1" : "\x08http/1.1";
  unsigned char* found = nullptr;
  if (SSL_select_next_proto(
          &found, chosen_bytes, reinterpret_cast<const unsigned char*>(own.data()),
          static_cast<unsigned>(own.size()), offered, offered_bytes) != OPENSSL_NPN_NEGOTIATED) {
    return SSL_TLSEXT_ERR_NOACK;
  }
  *chosen = found;
  return SSL_TLSEXT_ERR_OK;
}

TlsSession::Progress TlsSession::ProgressOf(int result) const {
  if (result > 0) return Progress::kMade;
  // SSL_get_error() would blame this session for an error that other code has left on the thread.
  ERR_clear_error();
  const int error = SSL_get_error(ssl_.get(), result);
  const bool blocked = error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE;
  return blocked ? Progress::kBlocked : Progress::kEnded;
}

TlsSession::Progress TlsSession::Handshake() { return ProgressOf(SSL_accept(ssl_.get())); }

bool TlsSession::chose_http2() const {
  const unsigned char* name = nullptr;
  unsigned bytes = 0;
  SSL_get0_alpn_selected(ssl_.get(), &name, &bytes);
  return std::string_view(reinterpret_cast<const char*>(name), bytes) == "h2";
}

Socket::Transfer TlsSession::Read(std::span<char> block) {
  std::size_t count = 0;
  const int result = SSL_read_ex(ssl_.get(), block.data(), block.size(), &count);
  return {ProgressOf(result), count};
}

Socket::Transfer TlsSession::Write(std::string_view data) {
  std::size_t count = 0;
  const int result = SSL_write_ex(ssl_.get(), data.data(), data.size(), &count);
  return {ProgressOf(result), count};
}

void TlsSession::Close() {
  SSL_shutdown(ssl_.get());
  ERR_clear_error();
}

}  // namespace flotilla
