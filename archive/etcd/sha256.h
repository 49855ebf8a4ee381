// Sha256: the hash at the end of a snapshot, computed piece by piece. Not thread-safe.
#pragma once

#include <openssl/evp.h>

#include <memory>
#include <string>
#include <string_view>

#include "base/check.h"

namespace flotilla::archive {

class Sha256 {
 public:
  Sha256() { CHECK(EVP_DigestInit_ex(state_.get(), EVP_sha256(), nullptr) == 1); }

  void Add(std::string_view bytes) {
    CHECK(EVP_DigestUpdate(state_.get(), bytes.data(), bytes.size()) == 1);
  }
  // The last call.
  std::string Finish() {
    unsigned char digest[EVP_MAX_MD_SIZE];
    unsigned size = 0;
    CHECK(EVP_DigestFinal_ex(state_.get(), digest, &size) == 1);
    return std::string(digest, digest + size);
  }

 private:
  std::unique_ptr<EVP_MD_CTX, void (*)(EVP_MD_CTX*)> state_{EVP_MD_CTX_new(), EVP_MD_CTX_free};
};

}  // namespace flotilla::archive
