#include "shard/routing/cross_shard_requests.h"

#include <gtest/gtest.h>

#include "shard/request/request_kinds.h"
#include "tests/shard/routing/routing_fakes.h"

namespace flotilla::routing_fakes {
namespace {

// Issues 100, 200, ...
class HundredsOracle final : public TimestampSource {
 public:
  void Take(std::uint64_t, MonoTime, UniqueFunction<void(StatusOr<Timestamp>)> done) override {
    last_ += 100;
    done(Timestamp(last_));
  }

 private:
  std::uint64_t last_ = 0;
};

class CrossShardRequestsTest : public Fixture {
 protected:
  static ScanCall WholeKeyspace() { return {.request = {.keyspace = kKeyspace}}; }

  void FailFirstPart(Reason reason) {
    std::vector<GatewayAnswer> answers(1);
    answers[0].id = parts_[0].id;
    answers[0].status = Error(reason, "x");
    std::exchange(sink_, nullptr)->OnAnswers(std::move(answers));
  }

  HundredsOracle oracle_;
  AsOfGate gate_{&oracle_};
  std::vector<GatewayRequest> parts_;
  std::shared_ptr<AnswerSink> sink_;
  CrossShardRequests cross_shard_{
      &directory, &strand, &gate_,
      [this](std::vector<GatewayRequest> parts, std::shared_ptr<AnswerSink> sink) {
        parts_ = std::move(parts);
        sink_ = std::move(sink);
      }};
};

TEST_F(CrossShardRequestsTest, ALinearizableReadUsesOneTimestampAndRenewsItFiveTimes) {
  cross_shard_.Serve(TicketsFor({WholeKeyspace()})[0]);
  for (std::uint64_t attempt = 1; attempt <= 6; ++attempt) {
    ASSERT_TRUE(responses->by_id.empty());
    ASSERT_EQ(parts_.size(), 2u);
    for (const GatewayRequest& part : parts_) EXPECT_EQ(AsOf(part), Timestamp(100 * attempt));
    FailFirstPart(Reason::kTimestampTooOld);
  }
  EXPECT_EQ(responses->ReasonFor(0), Reason::kTimestampTooOld);
}

TEST_F(CrossShardRequestsTest, ALockingReadGetsNoTimestamp) {
  ScanCall scan = WholeKeyspace();
  scan.lock.emplace();
  cross_shard_.Serve(TicketsFor({scan})[0]);
  ASSERT_EQ(parts_.size(), 2u);
  EXPECT_FALSE(AsOf(parts_[0]));
}

TEST_F(CrossShardRequestsTest, AWriteBecomesASpanningWrite) {
  cross_shard_.SetSpanningWrites(
      [](const WriteCall& write, MonoTime, UniqueFunction<void(GatewayAnswer)> done) {
        EXPECT_EQ(write.command.view(), PutBy(ClientId()).command.view());
        done({});
      });
  cross_shard_.Serve(TicketsFor({PutBy(ClientId())})[0]);
  EXPECT_TRUE(responses->by_id.at(0).status.ok());
}

TEST_F(CrossShardRequestsTest, APartOfALargerRequestGoesBackToItsSubmitter) {
  cross_shard_.Serve(TicketsFor(Numbered({WholeKeyspace()}), nullptr)[0]);
  EXPECT_EQ(responses->ReasonFor(0), Reason::kWrongShard);
  EXPECT_TRUE(parts_.empty());
}

}  // namespace
}  // namespace flotilla::routing_fakes
