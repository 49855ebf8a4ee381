// The bookkeeping of a leader that answers ahead of the quorum.

#include <gtest/gtest.h>

#include <memory>
#include <utility>
#include <vector>

#include "base/timestamp.h"
#include "shard/replica/async/held_answers.h"
#include "shard/replica/async/lag_meter.h"
#include "shard/replica/time/oracle_lead.h"

namespace flotilla {
namespace {

using std::chrono::milliseconds;

MonoTime MonoAt(int ms) { return MonoTime(milliseconds(ms)); }

TEST(LagMeter, EachBoundHoldsByItself) {
  LagMeter lag;
  lag.Proposed(raft::Index(1), 100, MonoAt(0));
  lag.Proposed(raft::Index(2), 100, MonoAt(40));
  const LagBound none{.time = {}, .bytes = 0};
  EXPECT_FALSE(lag.Reached(none, MonoAt(100'000)));
  EXPECT_FALSE(lag.Reached({.time = milliseconds(50), .bytes = 0}, MonoAt(49)));
  EXPECT_TRUE(lag.Reached({.time = milliseconds(50), .bytes = 0}, MonoAt(50)));
  EXPECT_FALSE(lag.Reached({.time = {}, .bytes = 201}, MonoAt(50)));
  EXPECT_TRUE(lag.Reached({.time = {}, .bytes = 200}, MonoAt(50)));
  EXPECT_FALSE(lag.Reached({.time = {}, .bytes = 0, .entries = 3}, MonoAt(50)));
  EXPECT_TRUE(lag.Reached({.time = {}, .bytes = 0, .entries = 2}, MonoAt(50)));
}

TEST(LagMeter, WhatIsCommittedCountsNoMore) {
  LagMeter lag;
  lag.Proposed(raft::Index(1), 100, MonoAt(0));
  lag.Proposed(raft::Index(2), 50, MonoAt(40));
  lag.Committed(raft::Index(1));
  EXPECT_EQ(lag.entries(), 1u);
  EXPECT_EQ(lag.bytes(), 50u);
  EXPECT_FALSE(lag.Reached({.time = milliseconds(50), .bytes = 0}, MonoAt(80)));
  lag.Committed(raft::Index(7));
  EXPECT_TRUE(lag.empty());
  EXPECT_FALSE(lag.Reached({.time = milliseconds(1), .bytes = 1}, MonoAt(1000)));
}

TEST(OracleLead, GoesOnFromTheLastAnswerForAMoment) {
  OracleLead lead;
  EXPECT_FALSE(lead.Leads(MonoAt(0))) << "it has heard nothing since it leads";
  lead.Heard(Timestamp(1000), MonoAt(0));
  EXPECT_TRUE(lead.Leads(MonoAt(19)));
  EXPECT_TRUE(lead.Ageing(MonoAt(19)));
  EXPECT_FALSE(lead.Leads(MonoAt(20)));
}

TEST(OracleLead, AndForAsLongAsTheOracleIsSilent) {
  OracleLead lead;
  lead.Heard(Timestamp(1000), MonoAt(0));
  lead.Silent(MonoAt(100'000));
  EXPECT_TRUE(lead.Leads(MonoAt(101'000)));
  EXPECT_TRUE(lead.Ageing(MonoAt(101'000)));
  EXPECT_FALSE(lead.Fresh(MonoAt(101'000)));
  lead.Heard(Timestamp(5000), MonoAt(101'000));
  EXPECT_FALSE(lead.Leads(MonoAt(101'020)));
}

TEST(OracleLead, WhichIsForgottenWhenNobodyAsks) {
  OracleLead lead;
  lead.Heard(Timestamp(1000), MonoAt(0));
  lead.Silent(MonoAt(20));
  EXPECT_FALSE(lead.Leads(MonoAt(60'000))) << "its timestamps would be a minute old";
}

TEST(OracleLead, ItsTimestampsAreAboveAllThatWasSeen) {
  OracleLead lead;
  lead.Heard(Timestamp(1000), MonoAt(0));
  EXPECT_EQ(lead.Next(3, Timestamp(7), Timestamp()), Timestamp(1001));
  EXPECT_EQ(lead.Next(1, Timestamp(1003), Timestamp()), Timestamp(1004));
  EXPECT_EQ(lead.Next(1, Timestamp(1004), Timestamp(2000)), Timestamp(2001)) << "of a read";
}

class Deaf final : public AnswerSink {
 public:
  void OnAnswers(std::vector<GatewayAnswer>) override {}
};

// Followers that are down may keep the others for ever.
TEST(HeldAnswers, ThoseWhoseDeadlineHasPassedGo) {
  std::vector<GatewayRequest> requests(2);
  requests[0].deadline = MonoAt(10);
  requests[1].deadline = MonoAt(99);
  const auto batch = std::make_shared<PendingBatch>(std::move(requests), std::make_shared<Deaf>());
  HeldAnswers held;
  held.Hold(raft::Index(1), {.batch = batch, .slot = 0}, GatewayAnswer());
  held.Hold(raft::Index(1), {.batch = batch, .slot = 1}, GatewayAnswer());
  batch->Expire(MonoAt(50));
  held.DropAnswered();
  const std::vector<Ticket> left = held.TakeAll();
  ASSERT_EQ(left.size(), 1u);
  EXPECT_EQ(left.front().slot, 1u);
}

}  // namespace
}  // namespace flotilla
