#include "shard/routing/request_pacer.h"

#include <gtest/gtest.h>

#include <set>

#include "kv/format/txn_command.h"
#include "tests/shard/routing/routing_fakes.h"

namespace flotilla::routing_fakes {
namespace {

using std::chrono::milliseconds;

class RequestPacerTest : public ::testing::Test, private Clock, private Strand {
 protected:
  explicit RequestPacerTest(const PacingRule& rule = kManyCoordinators)
      : pacer_(rule, this, this, [this](const std::vector<Ticket>& writes) {
          releases_.push_back(writes.size());
          phases_.insert((WallNow() - lateness_) % kManyCoordinators.interval_max);
        }) {}

  static WriteCall Step() {
    return {.command = Bytes(kv::EncodeTxnCommand({.key = "k", .step = kv::TxnResolve{}}))};
  }

  // The copies arrive together. Returns how many were held.
  std::size_t Send(std::uint64_t sender, const GatewayCall& call = Step(), std::size_t copies = 1) {
    std::vector<Ticket> tickets;
    while (tickets.size() < copies) {
      std::vector<GatewayRequest> requests = Numbered({call});
      requests[0].id = sent_++;
      tickets.push_back(
          {.batch = std::make_shared<PendingBatch>(std::move(requests), responses_, nullptr,
                                                   OracleAsker{NodeId(sender), {}})});
    }
    pacer_.Hold(tickets, in_flight_);
    return copies - tickets.size();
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
  std::size_t in_flight_ = 0;
  std::uint64_t sent_ = 0;
  const std::shared_ptr<Responses> responses_ = std::make_shared<Responses>();
  // The size of each release, and their times within the longest interval.
  std::vector<std::size_t> releases_;
  std::set<Duration> phases_;
  RequestPacer pacer_;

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

TEST_F(RequestPacerTest, ALateNodeReleasesTheStepsOfManySendersTogether) {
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
  loop_.RunFor(kManyCoordinators.interval_max + lateness_);
  EXPECT_EQ(responses_->by_id.size(), sent_) << "a step is still held";
}

TEST_F(RequestPacerTest, TheIntervalFollowsTheLateness) {
  lateness_ = milliseconds(1);
  Load(9);
  Load(9);
  EXPECT_EQ(releases_.back(), 8u);
  lateness_ = {};
  Load(9);
  EXPECT_EQ(Load(9), 0u);
}

TEST_F(RequestPacerTest, NothingWaitsWithFewSendersOrFewSteps) {
  lateness_ = milliseconds(5);
  EXPECT_EQ(Load(9, /*every_ms=*/4), 0u);
  loop_.RunFor(milliseconds(300));
  EXPECT_EQ(Load(3), 0u);
}

TEST_F(RequestPacerTest, NothingWaitsAfterAPause) {
  lateness_ = milliseconds(5);
  EXPECT_GT(Load(9), 0u);
  loop_.RunFor(milliseconds(300));
  EXPECT_EQ(Send(1), 0u);
}

class PacedCallsTest : public RequestPacerTest {
 protected:
  PacedCallsTest() : RequestPacerTest(kManyCalls) { lateness_ = milliseconds(1); }

  // Returns the size of a release under that load, or 0.
  std::size_t Gathered(int per_ms, std::size_t in_flight) {
    in_flight_ = in_flight;
    for (int ms = 0; ms < 800; ++ms) {
      if (ms == 780) releases_.clear();
      for (int i = 0; i < per_ms; ++i) Send(0, PutBy(ClientId()));
      loop_.RunFor(milliseconds(1));
    }
    return releases_.empty() ? 0 : releases_.back();
  }
};

TEST_F(PacedCallsTest, AnIntervalLeavesAThirdOfTheRequestsInFlight) {
  EXPECT_EQ(Gathered(30, 256), 120u);
  EXPECT_EQ(Gathered(40, 192), 80u);
  EXPECT_EQ(Gathered(30, 128), 0u);
}

TEST_F(PacedCallsTest, NothingWaitsAtALowRateOrWhileTimersAreOnTime) {
  EXPECT_EQ(Gathered(5, 256), 0u);
  lateness_ = std::chrono::microseconds(100);
  EXPECT_EQ(Gathered(30, 256), 0u);
}

TEST_F(PacedCallsTest, AFloodOfWritesDelaysNoGet) {
  EXPECT_GT(Gathered(30, 256), 0u);
  EXPECT_EQ(Send(0, GetCall{}), 0u);
}

class PacedGetsTest : public RequestPacerTest {
 protected:
  PacedGetsTest() : RequestPacerTest(kManyGets) {
    lateness_ = milliseconds(1);
    in_flight_ = 1'024;
  }

  // Sends two batches every millisecond. Returns how many gets were held.
  std::size_t Flood(std::size_t batch, std::uint64_t sender = 0) {
    std::size_t held = 0;
    for (int i = 0; i < 1'000; ++i) {
      held += Send(sender, GetCall{}, batch);
      loop_.RunFor(std::chrono::microseconds(500));
    }
    return held;
  }
};

TEST_F(PacedGetsTest, SingleGetsAreReleasedTogether) {
  Flood(8);
  EXPECT_EQ(Flood(8), 8'000u);
  EXPECT_EQ(releases_.back(), 32u);
  EXPECT_EQ(Send(0, PutBy(ClientId())), 0u);
  loop_.RunFor(kManyGets.interval_max + lateness_);
  EXPECT_EQ(responses_->by_id.size(), sent_) << "a get is still held";
}

TEST_F(PacedGetsTest, LargeBatchesDoNotWait) { EXPECT_EQ(Flood(40), 0u); }

TEST_F(PacedGetsTest, ForwardedGetsDoNotWait) { EXPECT_EQ(Flood(8, /*sender=*/2), 0u); }

TEST_F(PacedGetsTest, NothingWaitsWithFewInFlightOrWhileTimersAreOnTime) {
  in_flight_ = 128;
  EXPECT_EQ(Flood(8), 0u);
  in_flight_ = 1'024;
  lateness_ = {};
  EXPECT_EQ(Flood(8), 0u);
}

}  // namespace
}  // namespace flotilla::routing_fakes
