#include "raft/transport/direct/cipher.h"

#include <openssl/err.h>
#include <openssl/ssl.h>

#include <algorithm>
#include <array>
#include <cstring>

namespace flotilla::raft {
namespace {

constexpr std::size_t kTlsRecordBytes = 16 << 10;
// RFC 8446, section 5.5, allows about 24 million.
constexpr std::uint64_t kRecordsPerKey = 1 << 22;
constexpr char kPskIdentity[] = "flotilla";

unsigned CopyPresharedKey(SSL* ssl, unsigned char* key, unsigned room) {
  const auto& own = *static_cast<const std::string*>(SSL_get_app_data(ssl));
  if (own.size() > room) return 0;
  std::ranges::copy(own, key);
  return static_cast<unsigned>(own.size());
}

SSL_CTX* NewPskContext() {
  SSL_CTX* const context = SSL_CTX_new(TLS_method());
  if (context == nullptr) return nullptr;
  SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION);
  // A key from these callbacks goes with SHA-256.
  SSL_CTX_set_ciphersuites(context, "TLS_AES_128_GCM_SHA256");
  SSL_CTX_set_num_tickets(context, 0);
  SSL_CTX_set_psk_client_callback(context,
                                  [](SSL* ssl, const char*, char* identity, unsigned identity_room,
                                     unsigned char* key, unsigned room) -> unsigned {
                                    if (identity_room < sizeof kPskIdentity) return 0;
                                    std::memcpy(identity, kPskIdentity, sizeof kPskIdentity);
                                    return CopyPresharedKey(ssl, key, room);
                                  });
  SSL_CTX_set_psk_server_callback(context,
                                  [](SSL* ssl, const char*, unsigned char* key, unsigned room) {
                                    return CopyPresharedKey(ssl, key, room);
                                  });
  return context;
}

// Whether a call has failed only for lack of input. It clears the thread's errors, which gRPC would
// take for its own.
bool WantsInput(SSL* ssl, int result) {
  const bool wants = SSL_get_error(ssl, result) == SSL_ERROR_WANT_READ;
  ERR_clear_error();
  return wants;
}

bool GiveInput(SSL* ssl, std::string_view input) {
  std::size_t taken = 0;
  return input.empty() || BIO_write_ex(SSL_get_rbio(ssl), input.data(), input.size(), &taken) == 1;
}

}  // namespace

DirectCipher::~DirectCipher() { SSL_free(ssl_); }

bool DirectCipher::Begin(Side side) {
  static SSL_CTX* const context = NewPskContext();
  ssl_ = context == nullptr ? nullptr : SSL_new(context);
  if (ssl_ == nullptr) return false;
  SSL_set_app_data(ssl_, const_cast<std::string*>(&key_));
  SSL_set_bio(ssl_, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
  if (side == Side::kSender) {
    SSL_set_connect_state(ssl_);
    // No authority is trusted, so a certificate cannot take the place of the key.
    SSL_set_verify(ssl_, SSL_VERIFY_PEER, nullptr);
  } else {
    SSL_set_accept_state(ssl_);
  }
  return SSL_get_rbio(ssl_) != nullptr && SSL_get_wbio(ssl_) != nullptr;
}

void DirectCipher::TakeOutput(std::string& output) const {
  output.resize(BIO_ctrl_pending(SSL_get_wbio(ssl_)));
  std::size_t read = 0;
  BIO_read_ex(SSL_get_wbio(ssl_), output.data(), output.size(), &read);
}

bool DirectCipher::Handshake(Side side, const DirectSocket& socket) {
  if (key_.empty()) return true;
  if (!Begin(side)) return false;
  std::array<char, 1024> buffer{};
  for (std::string output;;) {
    const int result = SSL_do_handshake(ssl_);
    if (result != 1 && !WantsInput(ssl_, result)) return false;
    TakeOutput(output);
    if (!socket.Send(output)) return false;
    if (result == 1) return SSL_session_reused(ssl_) == 1;
    const std::string_view input = socket.Receive(buffer);
    if (input.empty() || !GiveInput(ssl_, input)) return false;
  }
}

bool DirectCipher::Encrypt(std::string& bytes) {
  if (key_.empty()) return true;
  records_with_key_ += 1 + bytes.size() / kTlsRecordBytes;
  if (records_with_key_ > kRecordsPerKey) {
    records_with_key_ = 0;
    SSL_key_update(ssl_, SSL_KEY_UPDATE_NOT_REQUESTED);
  }
  std::size_t written = 0;
  if (SSL_write_ex(ssl_, bytes.data(), bytes.size(), &written) != 1) {
    ERR_clear_error();
    return false;
  }
  TakeOutput(bytes);
  return true;
}

bool DirectCipher::Decrypt(std::string_view received, std::string& plain) {
  if (key_.empty()) {
    plain.append(received);
    return true;
  }
  if (!GiveInput(ssl_, received)) return false;
  std::array<char, kTlsRecordBytes> record;
  while (BIO_ctrl_pending(SSL_get_rbio(ssl_)) > 0) {
    std::size_t read = 0;
    const int result = SSL_read_ex(ssl_, record.data(), record.size(), &read);
    if (result != 1) return WantsInput(ssl_, result);
    plain.append(record.data(), read);
  }
  return true;
}

}  // namespace flotilla::raft
