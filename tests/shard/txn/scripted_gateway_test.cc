// SessionWriter and Settler, on a gateway whose responses the test chooses.
#include <gtest/gtest.h>

#include <deque>
#include <functional>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "shard/local/session_writer.h"
#include "shard/txn/settler.h"
#include "tests/sim/world/sim_process.h"

namespace flotilla {
namespace {

class ScriptedGateway : public testing::Test, private Gateway {
 protected:
  void TearDown() override { process_.Stop(); }

  // The attempts of one write end for these reasons, the last of which repeats.
  Reason WriteWith(std::deque<Reason> reasons) {
    std::set<std::string> commands;
    respond_ = [&](const GatewayCall& call, GatewayAnswer& answer) {
      commands.emplace(std::get<WriteCall>(call).command.view());
      if (reasons.front() != Reason::kNone) answer.status = Error(reasons.front(), "scripted");
      if (reasons.size() > 1) reasons.pop_front();
    };
    Reason result = Reason::kInternal;
    strand_->Post([&] { scope_.Spawn(Write(&result)); });
    loop_.RunFor(std::chrono::seconds(2));
    EXPECT_EQ(commands.size(), 1u);
    return result;
  }

  sim::EventLoop loop_;
  sim::SimProcess process_{&loop_, 1};
  const std::unique_ptr<Strand> strand_ = process_.NewStrand("test");
  const LocalClient client_{{.clock = &process_, .gateway = this, .timestamp = {}}};
  TaskScope scope_{strand_.get()};
  std::function<void(const GatewayCall&, GatewayAnswer&)> respond_;

 private:
  Task<> Write(Reason* result) {
    SessionWriter writer(1);
    kv::CommandView command{.ops = {{.key = "a"}}};
    const GatewayAnswer answer =
        co_await writer.Write(&client_, std::move(command), nullptr, Timestamp(1),
                              process_.Now() + std::chrono::seconds(1));
    *result = ReasonOf(answer.status);
  }
  void Submit(std::vector<GatewayRequest> requests, std::shared_ptr<AnswerSink> sink) override {
    std::vector<GatewayAnswer> answers;
    for (const GatewayRequest& request : requests) {
      answers.emplace_back().id = request.id;
      respond_(request.call, answers.back());
    }
    strand_->After(std::chrono::milliseconds(10), [sink, answers] { sink->OnAnswers(answers); });
  }
};

TEST_F(ScriptedGateway, AWriteOfASessionIsRepeatedUntilItsOutcomeIsKnown) {
  using enum Reason;
  EXPECT_EQ(WriteWith({kOutcomeUnknown, kNoQuorum, kOverloaded, kNone}), kNone);
  EXPECT_EQ(WriteWith({kOutcomeUnknown, kConditionFailed}), kConditionFailed);
  EXPECT_EQ(WriteWith({kOutcomeUnknown, kNoQuorum}), kOutcomeUnknown);
  EXPECT_EQ(WriteWith({kOutcomeUnknown, kNodeStopping, kNone}), kOutcomeUnknown);
  EXPECT_EQ(WriteWith({kNoQuorum, kNone}), kNoQuorum);
}

TEST_F(ScriptedGateway, ANodeRecoversATransactionOnceForAllItsShards) {
  const kv::TxnRecord staged{.state = kv::TxnState::kStaged, .parts = {{"a", "a"}, {"z", "z"}}};
  int decisions = 0;
  respond_ = [&](const GatewayCall& call, GatewayAnswer& answer) {
    answer.result = TxnRecordResult{staged};
    if (const auto* const write = std::get_if<WriteCall>(&call)) {
      kv::TxnCommand command;
      ASSERT_TRUE(kv::DecodeTxnCommand(write->command.view(), command).ok());
      decisions += std::holds_alternative<kv::TxnDecide>(command.step) ? 1 : 0;
      answer.result = kv::WriteResult{.timestamp = Timestamp(9)};
    }
  };
  TxnCalls calls(&client_);
  Settler::World world;
  world.calls = &calls;
  world.scope = &scope_;
  world.held = [](GroupId, kv::TxnId) { return kv::ShardRange(); };
  Settler settler(world);
  kv::Obstacle intent;
  intent.holder.txn = kv::TxnId(7);
  intent.holder.anchor = "a";
  for (const GroupId group : {GroupId(2), GroupId(3)}) settler.TakeOver(group, intent);
  loop_.RunFor(std::chrono::seconds(1));
  EXPECT_EQ(decisions, 1);
}

}  // namespace
}  // namespace flotilla
