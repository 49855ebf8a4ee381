#include "base/session_token.h"

#include <gtest/gtest.h>

#include <string>

#include "base/crc32c.h"

namespace flotilla {
namespace {

TEST(SessionToken, CarriesATimestampAsText) {
  for (const std::uint64_t value : {0ull, 1ull, 450012345678905344ull, ~0ull}) {
    const std::string token = EncodeSessionToken(Timestamp(value));
    EXPECT_EQ(token.size(), 25u);
    EXPECT_EQ(*DecodeSessionToken(token), Timestamp(value));
  }
  EXPECT_EQ(*DecodeSessionToken(""), Timestamp());
}

TEST(SessionToken, EndsWithTheCrc32cOfWhatPrecedesIt) {
  for (const std::uint64_t value : {0ull, 450012345678905344ull, ~0ull}) {
    const std::string token = EncodeSessionToken(Timestamp(value));
    EXPECT_EQ(std::stoul(token.substr(17), nullptr, 16), Crc32c(token.substr(0, 17)));
  }
}

TEST(SessionToken, TheOneThatSortsLaterHasSeenMore) {
  EXPECT_LT(EncodeSessionToken(Timestamp(99)), EncodeSessionToken(Timestamp(100)));
  EXPECT_LT(EncodeSessionToken(Timestamp(255)), EncodeSessionToken(Timestamp(256)));
  EXPECT_LT(std::string(), EncodeSessionToken(Timestamp()));
}

TEST(SessionToken, EachDamagedCharacterIsFound) {
  const std::string token = EncodeSessionToken(Timestamp(450012345678905344));
  for (std::size_t i = 0; i < token.size(); ++i) {
    std::string damaged = token;
    damaged[i] = damaged[i] == '7' ? '8' : '7';
    EXPECT_EQ(ReasonOf(DecodeSessionToken(damaged).status()), Reason::kBadRequest) << damaged;
  }
  for (const char* text : {"x", "begin", "1", "-100000000000000000000000"}) {
    EXPECT_FALSE(DecodeSessionToken(text).ok()) << text;
  }
}

}  // namespace
}  // namespace flotilla
