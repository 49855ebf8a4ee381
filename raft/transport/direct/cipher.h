// DirectCipher: TLS 1.3 with a pre-shared key for a direct connection, or nothing if the key is
// empty. After the handshake it works on memory alone. One thread at a time.
#pragma once

#include <openssl/types.h>

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

#include "raft/transport/direct/socket.h"

namespace flotilla::raft {

class DirectCipher {
 public:
  enum class Side : std::uint8_t { kSender, kReceiver };

  explicit DirectCipher(std::string key) : key_(std::move(key)) {}
  ~DirectCipher();
  DirectCipher(const DirectCipher&) = delete;
  DirectCipher& operator=(const DirectCipher&) = delete;

  // Succeeds only if the other end has the key. Call it before the others.
  bool Handshake(Side side, const DirectSocket& socket);
  // Replaces `bytes` with what is to be sent.
  bool Encrypt(std::string& bytes);
  // Appends all that can be decrypted so far to `plain`. Fails if `received` was tampered with.
  bool Decrypt(std::string_view received, std::string& plain);

 private:
  bool Begin(Side side);
  // What TLS has produced for the other end.
  void TakeOutput(std::string& output) const;

  const std::string key_;
  SSL* ssl_ = nullptr;
  std::uint64_t records_with_key_ = 0;
};

}  // namespace flotilla::raft
