#include "base/token_bucket.h"

#include <gtest/gtest.h>

namespace flotilla {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr MonoTime kBucketStart = MonoTime() + seconds(100);

TEST(TokenBucket, AdmitsABurstAndThenTheRate) {
  const TokenBucket::Rate rate{.per_second = 2, .burst = 3};
  TokenBucket bucket;
  for (int i = 0; i < 3; ++i) EXPECT_TRUE(bucket.Take(rate, kBucketStart));
  EXPECT_FALSE(bucket.Take(rate, kBucketStart));
  EXPECT_FALSE(bucket.Take(rate, kBucketStart + milliseconds(499)));
  EXPECT_TRUE(bucket.Take(rate, kBucketStart + milliseconds(501)));
  EXPECT_FALSE(bucket.Take(rate, kBucketStart + milliseconds(501)));
}

TEST(TokenBucket, DelaysByWhatExceedsTheBurst) {
  const auto rate = TokenBucket::Rate::WithBurstOf(milliseconds(250), 1000);
  TokenBucket bucket;
  bucket.Charge(rate, kBucketStart, 250);
  EXPECT_EQ(bucket.Delay(rate, kBucketStart), Duration(0));
  bucket.Charge(rate, kBucketStart, 500);
  EXPECT_EQ(bucket.Delay(rate, kBucketStart), milliseconds(500));
  EXPECT_EQ(bucket.Delay(rate, kBucketStart + milliseconds(200)), milliseconds(300));
  EXPECT_EQ(bucket.Delay(rate, kBucketStart + milliseconds(500)), Duration(0));
}

TEST(TokenBucket, IdleTimeSavesUpNoMoreThanTheBurst) {
  const TokenBucket::Rate rate{.per_second = 1000, .burst = 100};
  TokenBucket bucket;
  bucket.Charge(rate, kBucketStart, 100);
  bucket.Charge(rate, kBucketStart + seconds(3600), 1100);
  EXPECT_EQ(bucket.Delay(rate, kBucketStart + seconds(3600)), seconds(1));
}

}  // namespace
}  // namespace flotilla
