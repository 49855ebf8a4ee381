#include "server/net/greeting.h"

#include <gtest/gtest.h>
#include <openssl/ssl.h>

#include <memory>
#include <string>

namespace flotilla {
namespace {

std::string ClientHelloOffering(std::string_view protocols) {
  const std::unique_ptr<SSL_CTX, decltype(&SSL_CTX_free)> context(SSL_CTX_new(TLS_client_method()),
                                                                  SSL_CTX_free);
  const std::unique_ptr<SSL, decltype(&SSL_free)> client(SSL_new(context.get()), SSL_free);
  SSL_set_alpn_protos(client.get(), reinterpret_cast<const unsigned char*>(protocols.data()),
                      static_cast<unsigned>(protocols.size()));
  SSL_set_bio(client.get(), BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
  SSL_connect(client.get());
  std::string hello(BIO_ctrl_pending(SSL_get_wbio(client.get())), '\0');
  BIO_read(SSL_get_wbio(client.get()), hello.data(), static_cast<int>(hello.size()));
  return hello;
}

TEST(Greeting, RecognizesHttp2OnlyWithoutTls) {
  EXPECT_TRUE(BeginsWithHttp2("PRI * HTTP/2.0"));
  EXPECT_FALSE(BeginsWithHttp2("POST /v3/kv/put HTTP/1.1"));
  EXPECT_FALSE(BeginsWithHttp2(ClientHelloOffering("\002h2")));
}

TEST(Greeting, WaitsForTheWholeHelloAndSurvivesADamagedOne) {
  const std::string hello = ClientHelloOffering("\010http/1.1");
  EXPECT_EQ(GreetingBytes(hello), hello.size());
  EXPECT_TRUE(OffersTls13(hello));
  for (std::size_t i = 1; i < hello.size(); ++i) {
    EXPECT_GT(GreetingBytes(hello.substr(0, i)), i);
    EXPECT_EQ(ServerNameOf(hello.substr(0, i)), "");
    EXPECT_LT(ServerNameOf(std::string(hello).replace(i, 1, "\xff")).size(), hello.size());
  }
}

}  // namespace
}  // namespace flotilla
