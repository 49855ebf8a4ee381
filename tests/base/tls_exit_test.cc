#include <gtest/gtest.h>
#include <openssl/crypto.h>
#include <unistd.h>

#include <cstdlib>

#include "base/tls.h"

namespace flotilla {
namespace {

// Exits with 0 if OpenSSL can still be used after the exit handlers that it may have registered.
void UseOpenSslAndExit() {
  std::atexit([] { _exit(OPENSSL_init_crypto(OPENSSL_INIT_LOAD_CONFIG, nullptr) == 1 ? 0 : 1); });
  Tls::Open(TlsFiles::InDirectory("/nonexistent", "node")).status().IgnoreError();
  OPENSSL_init_crypto(OPENSSL_INIT_LOAD_CRYPTO_STRINGS, nullptr);
  std::exit(2);  // NOLINT(concurrency-mt-unsafe): the exit handlers are what is tested.
}

TEST(TlsDeathTest, OpenSslStaysUsableForThreadsThatOutliveMain) {
  EXPECT_EXIT(UseOpenSslAndExit(), testing::ExitedWithCode(0), "");
}

}  // namespace
}  // namespace flotilla
