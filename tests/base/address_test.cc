#include "base/address.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <utility>

namespace flotilla {
namespace {

using TextPair = std::pair<const char*, const char*>;

TEST(ParseAddress, NormalizesAndAcceptsItsOwnOutput) {
  for (const auto& [text, expected] :
       std::initializer_list<TextPair>{{"db_1.Example.org:7101", "db_1.Example.org:7101"},
                                       {" 10.0.0.1:07101\r\n", "10.0.0.1:7101"},
                                       {"http://n1:7101/", "n1:7101"},
                                       {"GRPC://[::1]:7101", "[::1]:7101"},
                                       {"[fe80::1%eth0]:7101", "[fe80::1%eth0]:7101"},
                                       {":7101", "127.0.0.1:7101"},
                                       {"dns:7101", "dns:7101"},
                                       {"dns:///n1:7101", "n1:7101"},
                                       {"dns://10.0.0.2:53/n1:7101", "dns://10.0.0.2:53/n1:7101"},
                                       {"ipv4:10.0.0.1:7101", "10.0.0.1:7101"},
                                       {"ipv6:[::1]:7101", "[::1]:7101"}}) {
    EXPECT_EQ(ParseAddress(text).value_or("refused"), expected) << text;
    EXPECT_EQ(ParseAddress(expected).value_or("refused"), expected);
  }
}

TEST(ParseAddress, NamesTheCause) {
  for (const auto& [text, cause] :
       std::initializer_list<TextPair>{{"", "no port"},
                                       {"http://n1", "no port"},
                                       {"[::1]", "no port"},
                                       {"n1:0", "1 to 65535"},
                                       {"n1:65536", "1 to 65535"},
                                       {"::1:7101", "brackets"},
                                       {"[::g]:7101", "invalid IPv6"},
                                       {"https://n1:7101", "TLS"},
                                       {"redis://n1:7101", "unknown scheme"},
                                       {"http://n1:7101/v1", "path"},
                                       {"me@n1:7101", "user name"},
                                       {"\"n1:7101\"", "quotes"},
                                       {"n1:1,n2:1", "not one address"},
                                       {"$HOST:7101", "invalid host"}}) {
    const Status status = ParseAddress(text).status();
    EXPECT_EQ(ReasonOf(status), Reason::kBadRequest) << text;
    EXPECT_THAT(std::string(MessageOf(status)), testing::HasSubstr(cause));
  }
}

TEST(ParseListenAddress, NoHostMeansAllInterfaces) {
  for (const char* const text : {":7101", "*:7101", "[::]:7101", "[0::0]:7101", ":::7101"}) {
    EXPECT_EQ(ParseListenAddress(text).value_or("refused"), "[::]:7101") << text;
  }
  EXPECT_TRUE(IsWildcardAddress("[::]:7101"));
  EXPECT_TRUE(IsWildcardAddress("0.0.0.0:7101"));
  EXPECT_FALSE(IsWildcardAddress("[::1]:7101"));
}

TEST(ParseEndpoint, KeepsGrpcTargets) {
  for (const std::string target : {"unix:/run/a b.sock", "unix:///run/kvd", "unix-abstract:kvd",
                                   "dns:///n1", "ipv4:10.0.0.1:1,10.0.0.2:1", "n1:http"}) {
    EXPECT_EQ(ParseEndpoint(" " + target).value_or("refused"), target);
  }
  EXPECT_EQ(ParseEndpoint("http://n1:1").value_or("refused"), "n1:1");
  EXPECT_FALSE(ParseEndpoint("n1").ok());
}

TEST(SplitAddressList, TakesAnySeparator) {
  EXPECT_THAT(SplitAddressList(" a:1, b:2 c:3;d:4\n[::1]:5,,unix:/a b,"),
              testing::ElementsAre("a:1", "b:2", "c:3", "d:4", "[::1]:5", "unix:/a b"));
}

}  // namespace
}  // namespace flotilla
