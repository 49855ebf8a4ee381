#include "shard/routing/step_pacer.h"

#include <gtest/gtest.h>

#include <set>

#include "kv/format/txn_command.h"
#include "tests/shard/routing/routing_fakes.h"

namespace flotilla::routing_fakes {
namespace {

using std::chrono::milliseconds;

class StepPacerTest : public ::testing::Test, private Clock, private Strand {
 protected:
  static WriteCall Step() {
    return {.command = Bytes(kv::EncodeTxnCommand({.key = "k", .step = kv::TxnResolve{}}))};
  }

  // Returns how many were held.
  std::size_t Send(std::uint64_t sender, GatewayCall call = Step()) {
    std::vector<GatewayRequest> requests = Numbered({std::move(call)});
    requests[0].id = sent_++;
    std::vector<Ticket> tickets{
        {.batch = std::make_shared<PendingBatch>(std::move(requests), responses_, nullptr,
                                                 OracleAsker{NodeId(sender), {}})}};
    pacer_.Hold(tickets);
    return 1 - tickets.size();
  }
  // For a second. Returns how many were held.
  std::size_t Load(std::uint64_t senders, int every_ms = 1) {
    std::size_t held = 0;
    for (int i = 0; i < 1'000 / every_ms; ++i) {
      held += Send(1 + i % senders);
      loop_.RunFor(milliseconds(every_ms));
    }
    return held;
  }

  Loop loop_;
  Duration lateness_{};
  std::uint64_t sent_ = 0;
  const std::shared_ptr<Responses> responses_ = std::make_shared<Responses>();
  // The size of each release, and their times within the longest interval.
  std::vector<std::size_t> releases_;
  std::set<Duration> phases_;
  StepPacer pacer_{this, this, [this](const std::vector<Ticket>& steps) {
                     releases_.push_back(steps.size());
                     phases_.insert((WallNow() - lateness_) % StepPacer::kIntervalMax);
                   }};

 private:
  MonoTime Now() const override { return loop_.Now(); }
  std::chrono::microseconds WallNow() const override {
    return std::chrono::duration_cast<std::chrono::microseconds>(Now() - MonoTime());
  }
  void Post(Closure closure) override { After({}, std::move(closure)); }
  TimerId After(Duration delay, Closure closure) override {
    loop_.At(Now() + delay + lateness_, std::move(closure));
    return 1;
  }
  bool Cancel(TimerId) override { return false; }
  bool IsCurrent() const override { return true; }
  bool Stopped() const override { return false; }
};

TEST_F(StepPacerTest, ALateNodeReleasesTheStepsOfManySendersTogether) {
  lateness_ = milliseconds(5);
  Load(9);
  releases_.clear();
  phases_.clear();
  EXPECT_EQ(Load(9), 1'000u);
  EXPECT_GE(releases_.size(), 31u);
  for (const std::size_t steps : releases_) EXPECT_EQ(steps, 32u);
  EXPECT_EQ(phases_, std::set{Duration::zero()});
  EXPECT_EQ(Send(1, PutBy(ClientId())), 0u);
  EXPECT_EQ(Send(1, GetCall{}), 0u);
  loop_.RunFor(StepPacer::kIntervalMax + lateness_);
  EXPECT_EQ(responses_->by_id.size(), sent_) << "a step is still held";
}

TEST_F(StepPacerTest, TheIntervalFollowsTheLateness) {
  lateness_ = milliseconds(1);
  Load(9);
  Load(9);
  EXPECT_EQ(releases_.back(), 8u);
  lateness_ = {};
  Load(9);
  EXPECT_EQ(Load(9), 0u);
}

TEST_F(StepPacerTest, NothingWaitsWithFewSendersOrFewSteps) {
  lateness_ = milliseconds(5);
  EXPECT_EQ(Load(9, /*every_ms=*/4), 0u);
  loop_.RunFor(milliseconds(300));
  EXPECT_EQ(Load(3), 0u);
}

TEST_F(StepPacerTest, NothingWaitsAfterAPause) {
  lateness_ = milliseconds(5);
  EXPECT_GT(Load(9), 0u);
  loop_.RunFor(milliseconds(300));
  EXPECT_EQ(Send(1), 0u);
}

}  // namespace
}  // namespace flotilla::routing_fakes
