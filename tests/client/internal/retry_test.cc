#include "client/internal/policy/retry.h"

#include <gtest/gtest.h>

#include "client/internal/policy/attempts.h"

namespace flotilla::client {
namespace {

Judgement Judge(Reason reason, bool is_write, std::uint32_t redirects = 0) {
  return JudgeFailure(Error(reason, "x"), is_write, redirects);
}

TEST(ClientRetry, NotLeaderGoesOnAtOnceButNotInCircles) {
  EXPECT_EQ(Judge(Reason::kNotLeader, true).next, NextStep::kRetryAtOnce);
  EXPECT_EQ(Judge(Reason::kNotLeader, true, 2).next, NextStep::kRetryLater);
  EXPECT_FALSE(Judge(Reason::kNotLeader, true).perhaps);
}

TEST(ClientRetry, SafeErrorsBackOffAndLeaveNoDoubt) {
  for (const Reason reason : {Reason::kNoQuorum, Reason::kNodeStopping, Reason::kOverloaded,
                              Reason::kDiskFull, Reason::kNotReady}) {
    EXPECT_EQ(Judge(reason, true).next, NextStep::kRetryLater);
    EXPECT_FALSE(Judge(reason, true).perhaps);
  }
}

TEST(ClientRetry, UnknownOutcomeIsAskedForAgainAndRemembered) {
  const Judgement write = Judge(Reason::kOutcomeUnknown, true);
  EXPECT_EQ(write.next, NextStep::kRetryLater);
  EXPECT_TRUE(write.perhaps);
}

TEST(ClientRetry, AnswersAreFinal) {
  for (const Reason reason :
       {Reason::kConditionFailed, Reason::kKeyTooLarge, Reason::kBadRequest,
        Reason::kSessionExpired, Reason::kDeadlineExceeded, Reason::kLagBoundReached}) {
    EXPECT_EQ(Judge(reason, true).next, NextStep::kFinish);
    EXPECT_FALSE(Judge(reason, true).perhaps);
  }
}

TEST(ClientRetry, DefectOfTheServerLeavesAWriteOpenAndNotARead) {
  EXPECT_TRUE(Judge(Reason::kInternal, true).perhaps);
  EXPECT_FALSE(Judge(Reason::kInternal, false).perhaps);
}

TEST(ClientRetry, PerhapsIsNeverReportedAsNo) {
  EXPECT_EQ(ReasonOf(FinalError(Error(Reason::kNoQuorum, "x"), false)), Reason::kNoQuorum);
  for (const Reason reason :
       {Reason::kNoQuorum, Reason::kDeadlineExceeded, Reason::kCancelled, Reason::kInternal,
        Reason::kUnreachable, Reason::kDiskFull, Reason::kSessionExpired}) {
    EXPECT_EQ(ReasonOf(FinalError(Error(reason, "x"), true)), Reason::kOutcomeUnknown);
  }
  // The condition was evaluated for this very write: it did not happen before either.
  EXPECT_EQ(ReasonOf(FinalError(Error(Reason::kConditionFailed, "x"), true)),
            Reason::kConditionFailed);
}

TEST(RunningAgain, OnlyWhatSurelyHadNoEffectAndMayGoAway) {
  for (const Reason reason : {Reason::kTxnConflict, Reason::kTxnAborted, Reason::kLockTimeout,
                              Reason::kUnreachable, Reason::kNoQuorum, Reason::kOverloaded}) {
    EXPECT_TRUE(MayRunAgain(Error(reason, "no"))) << InfoOf(reason).name;
  }
  for (const Reason reason :
       {Reason::kOutcomeUnknown, Reason::kBatchTooLarge, Reason::kInternal, Reason::kCancelled}) {
    EXPECT_FALSE(MayRunAgain(Error(reason, "no"))) << InfoOf(reason).name;
  }
  EXPECT_FALSE(MayRunAgain(absl::AbortedError("of somebody else's"))) << "without a reason";
}

TEST(RunningAgain, TheLimitOfOneAttemptIsNotTheEndOfAll) {
  const MonoTime start{std::chrono::seconds(100)};
  const Status late = Error(Reason::kDeadlineExceeded, "its second is over");
  Attempts attempts(start + std::chrono::seconds(30));
  EXPECT_FALSE(attempts.Judge(Error(Reason::kTxnConflict, "no"), start + std::chrono::seconds(1)));
  EXPECT_FALSE(attempts.Judge(late, start + std::chrono::seconds(2)));
  EXPECT_EQ(attempts.number(), 3u);
  const auto answer = attempts.Judge(late, start + std::chrono::seconds(30));
  ASSERT_TRUE(answer);
  EXPECT_EQ(ReasonOf(*answer), Reason::kTxnConflict) << "which says more";
}

}  // namespace
}  // namespace flotilla::client
