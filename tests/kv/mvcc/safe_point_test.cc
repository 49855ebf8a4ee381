#include "kv/mvcc/safe_point.h"

#include <gtest/gtest.h>

#include "base/timestamp.h"

namespace flotilla::kv {
namespace {

class SafePointTest : public testing::Test {
 protected:
  static Timestamp At(std::uint64_t ms) { return Timestamp(ms << kTimestampCounterBits); }
  Timestamp Advance(std::uint64_t now_ms, Timestamp resolved = Timestamp(UINT64_MAX)) {
    safe_point_.Advance(At(now_ms), resolved);
    return safe_point_.value();
  }

  ReaderHorizon readers_;
  SafePoint safe_point_{GroupId(2), readers_, /*retention_ms=*/100};
};

TEST_F(SafePointTest, TrailsByTheRetentionAndNeverMovesBack) {
  EXPECT_EQ(Advance(100), At(0));
  EXPECT_EQ(Advance(1000), At(900));
  safe_point_.set_retention_ms(500);
  EXPECT_EQ(Advance(1100), At(900));
  safe_point_.set_retention_ms(kKeepAll);
  EXPECT_EQ(Advance(9000), At(900));
}

TEST_F(SafePointTest, WaitsForAReaderUpToTheCap) {
  readers_.oldest = At(500).value();
  readers_.hold_ms_max = 1000;
  EXPECT_EQ(Advance(1000), At(500));
  EXPECT_EQ(Advance(2000), At(900));
}

TEST_F(SafePointTest, WaitsForUnreportedReadersAndForIntents) {
  readers_.unheard_ms = 300;
  EXPECT_EQ(Advance(1000), At(700));
  EXPECT_EQ(Advance(2000, At(800)), At(800));
}

TEST_F(SafePointTest, RefusesOnlyReadsBelowIt) {
  safe_point_.Reset(At(900));
  EXPECT_TRUE(safe_point_.CheckReadable({}).ok());
  EXPECT_TRUE(safe_point_.CheckReadable(At(900)).ok());
  EXPECT_EQ(ReasonOf(safe_point_.CheckReadable(At(900).Previous())), Reason::kTimestampTooOld);
}

}  // namespace
}  // namespace flotilla::kv
