#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include "kv/format/command.h"
#include "server/v1/codec/txn_codec.h"
#include "shard/txn/one_shot_runner.h"
#include "tests/server/fake_gateway.h"
#include "tests/server/fake_transactions.h"

namespace flotilla {
namespace {

using Journal = std::vector<std::string>;
using Got = FakeTransactions::Got;

class HandClock final : public Clock {
 public:
  MonoTime Now() const override { return now; }
  std::chrono::microseconds WallNow() const override { return {}; }
  MonoTime now{std::chrono::seconds(100)};
};

// Timers run when the test says so.
class HandStrand final : public Strand {
 public:
  void Post(Closure closure) override { timers.push_back(std::move(closure)); }
  TimerId After(Duration, Closure closure) override {
    timers.push_back(std::move(closure));
    return timers.size();
  }
  bool Cancel(TimerId) override { return false; }
  bool IsCurrent() const override { return true; }
  bool Stopped() const override { return false; }
  std::vector<Closure> timers;
};

class ExecutionTest : public ::testing::Test {
 protected:
  Status Start(const std::string& text, OneShotRunner::HasRoom has_room = {}) {
    EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &request_)) << text;
    KeyspaceNames names(&gateway_);
    ASSIGN_OR_RETURN(OneShotTxn plan, Decode(request_, names));
    OneShotRunner::Start({.transactions = &transactions_,
                          .gateway = &gateway_,
                          .timers = &strand_,
                          .clock = &clock_,
                          .image = [] { return std::make_shared<DirectoryImage>(); },
                          .has_room = std::move(has_room)},
                         std::move(plan), clock_.now + std::chrono::seconds(1), Random(1),
                         [this](StatusOr<OneShotResult> result) { result_ = std::move(result); });
    return absl::OkStatus();
  }
  void Give(Got got) { FakeTransactions::Answer<Got>(transactions_.gets, std::move(got)); }
  void Commit(StatusOr<Timestamp> end) {
    FakeTransactions::Answer<Timestamp>(transactions_.commits, std::move(end));
  }
  // The write that it has become, as text.
  std::string Written() {
    if (gateway_.open() == 0) return "none";
    write_ = std::move(gateway_.Take(1).front());
    kv::CommandView command;
    const auto& call = std::get<WriteCall>(write_.request.call);
    EXPECT_TRUE(kv::DecodeCommand(call.command.view(), command).ok());
    std::string text;
    for (const kv::WriteOp& op : command.ops) {
      text += op.kind == kv::WriteKind::kPut ? "put " : "delete ";
      text += std::string(op.key) + std::string(op.value);
      if (op.condition != kv::ConditionKind::kNone) text += '?';
      text += ' ';
    }
    return text;
  }
  void AnswerWrite(const Status& status) {
    GatewayAnswer answer = FakeGateway::AnswerTo(write_, kv::WriteResult());
    answer.status = status;
    std::vector<GatewayAnswer> answers;
    answers.push_back(std::move(answer));
    write_.sink->OnAnswers(std::move(answers));
  }

  FakeGateway gateway_;
  FakeTransactions transactions_;
  HandClock clock_;
  HandStrand strand_;
  v1::ExecuteRequest request_;
  std::optional<StatusOr<OneShotResult>> result_;
  FakeGateway::Open write_;
};

constexpr char kSwap[] = R"(
    compare { key: "a" condition { value: "1" } }
    compare { key: "b" condition { absent: true } }
    success { put { key: "a" value: "2" } } success { get { key: "a" } }
    success { delete { key: "b" } }
    failure { get { key: "a" } } failure { get { key: "b" } })";

TEST_F(ExecutionTest, ComparisonsWithLargeValuesAreReadFewerAtATime) {
  ASSERT_TRUE(Start(kSwap).ok());
  FakeTransactions::Answer<Got>(transactions_.gets, kv::ValuesTooLarge(2));
  Give({{.found = true, .value = "1"}});
  Give({{}});
  EXPECT_EQ(transactions_.TakeJournal(),
            (Journal{"1: get 1 a b", "1: get 1 a", "1: get 1 b", "1: put a", "1: get 1 a"}));
}

TEST_F(ExecutionTest, WhenAllHoldsTheOneSideIsRun) {
  ASSERT_TRUE(Start(kSwap).ok());
  Give({{.found = true, .value = "1"}, {}});
  Give({{.found = true, .value = "2"}});
  Commit(Timestamp(9));
  ASSERT_TRUE(result_ && result_->ok());
  EXPECT_TRUE((*result_)->succeeded);
  EXPECT_EQ((*result_)->timestamp, Timestamp(9));
  EXPECT_EQ((*result_)->results.front().value, "2");
  EXPECT_EQ(transactions_.TakeJournal(),
            (Journal{"1: get 1 a b", "1: put a", "1: get 1 a", "1: delete b", "1: commit"}));
}

TEST_F(ExecutionTest, WithoutRoomForTheAnswerNothingIsCommitted) {
  ASSERT_TRUE(Start(kSwap, [](std::size_t bytes) { return bytes < 5; }).ok());
  Give({{.found = true, .value = "1"}, {}});
  Give({{.found = true, .value = "12345"}});
  ASSERT_TRUE(result_);
  EXPECT_EQ(ReasonOf(result_->status()), Reason::kOverloaded);
  EXPECT_TRUE(transactions_.commits.empty());
}

// A stream repeats a transaction for which it had no room, which would then take effect twice.
TEST_F(ExecutionTest, WithoutRoomAContendedTransactionDoesNotRunInAnotherWay) {
  transactions_.contended = true;
  ASSERT_TRUE(Start(kSwap, [](std::size_t bytes) { return bytes < 1024; }).ok());
  ASSERT_TRUE(result_);
  EXPECT_EQ(ReasonOf(result_->status()), Reason::kOverloaded);
  EXPECT_TRUE(transactions_.begun.empty());
}

TEST_F(ExecutionTest, WhenOneDoesNotTheOtherSideIsRun) {
  ASSERT_TRUE(Start(kSwap).ok());
  Give({{.found = true, .value = "1"}, {.found = true}});
  Give({{.found = true, .value = "1"}, {.found = true, .value = "there"}});
  Commit(Timestamp(9));
  ASSERT_TRUE(result_ && result_->ok());
  EXPECT_FALSE((*result_)->succeeded);
  EXPECT_EQ((*result_)->results.size(), 2u);
  EXPECT_EQ(transactions_.TakeJournal(), (Journal{"1: get 1 a b", "1: get 1 a b", "1: commit"}));
}

constexpr char kPutAndGet[] = R"(success { put { key: "a" } } success { get { key: "a" } })";
constexpr char kPutIf[] = R"(
    compare { key: "b" condition { version: 7 } }
    success { put { key: "a" value: "1" } } success { delete { key: "b" } })";

TEST_F(ExecutionTest, WhatNeedsNoMoreIsOneWrite) {
  ASSERT_TRUE(Start(kPutIf).ok());
  EXPECT_EQ(Written(), "put a1 delete b? ");
  AnswerWrite(absl::OkStatus());
  ASSERT_TRUE(result_ && result_->ok());
  EXPECT_TRUE((*result_)->succeeded);
  EXPECT_EQ((*result_)->timestamp, Timestamp(1));
  EXPECT_EQ((*result_)->home.group, GroupId(2));
  EXPECT_EQ((*result_)->home.leader, NodeId(1));
  EXPECT_TRUE(transactions_.begun.empty());
}

TEST_F(ExecutionTest, AComparisonThatFailsInAWriteIsNoError) {
  ASSERT_TRUE(Start(kPutIf).ok());
  Written();
  AnswerWrite(Error(Reason::kConditionFailed, "another version"));
  ASSERT_TRUE(result_ && result_->ok());
  EXPECT_FALSE((*result_)->succeeded);
  EXPECT_TRUE(transactions_.begun.empty());
}

TEST_F(ExecutionTest, TheOtherSideComparesAnewInATransaction) {
  ASSERT_TRUE(Start(kPutIf + std::string(R"(failure { get { key: "b" } })")).ok());
  Written();
  AnswerWrite(Error(Reason::kConditionFailed, "another version"));
  EXPECT_FALSE(result_);
  Give({{.found = true, .version = Timestamp(8)}});
  Give({{.found = true, .value = "2"}});
  Commit(Timestamp(9));
  ASSERT_TRUE(result_ && result_->ok());
  EXPECT_FALSE((*result_)->succeeded);
  EXPECT_EQ((*result_)->results.front().value, "2");
}

TEST_F(ExecutionTest, WhatAWriteCannotSayIsATransaction) {
  gateway_.AddKeyspace("other", 7);
  for (const char* plan :
       {R"(success { get { key: "a" } })", R"(compare { key: "a" condition { absent: true } })",
        R"(compare { key: "b" condition { absent: true } } success { put { key: "a" } })",
        R"(compare { key: "a" condition { exists: true } } success { put { key: "a" } }
           compare { key: "a" condition { value: "1" } })",
        R"(compare { key: "a" condition { exists: true } keyspace: "other" }
           success { put { key: "a" } })",
        R"(success { put { key: "a" } } success { put { key: "a" keyspace: "other" } })"}) {
    transactions_.begun.clear();
    ASSERT_TRUE(Start(plan).ok());
    EXPECT_EQ(Written(), "none") << plan;
    EXPECT_EQ(transactions_.begun.size(), 1u) << plan;
  }
}

TEST_F(ExecutionTest, AWriteOfUnknownOutcomeIsNeverTriedAgain) {
  ASSERT_TRUE(Start(kPutIf).ok());
  Written();
  AnswerWrite(Error(Reason::kOutcomeUnknown, "perhaps"));
  ASSERT_TRUE(result_);
  EXPECT_EQ(ReasonOf(result_->status()), Reason::kOutcomeUnknown);
  EXPECT_TRUE(strand_.timers.empty());
}

TEST_F(ExecutionTest, AConflictIsTriedAgainUntilTheDeadline) {
  ASSERT_TRUE(Start(kPutAndGet).ok());
  Give({{.found = true}});
  Commit(Error(Reason::kTxnConflict, "a key has changed"));
  EXPECT_FALSE(result_);
  ASSERT_EQ(strand_.timers.size(), 1u);
  std::exchange(strand_.timers, {}).front()();
  ASSERT_EQ(transactions_.begun.size(), 2u);
  // That makes the node lock its keys.
  EXPECT_TRUE(transactions_.begun.back().first_try);
  ASSERT_NE(transactions_.begun.back().footprint, nullptr);
  EXPECT_EQ(transactions_.begun.back().footprint, transactions_.begun.front().footprint);
  Give({{.found = true}});
  clock_.now += std::chrono::seconds(1);
  Commit(Error(Reason::kTxnConflict, "a key has changed"));
  ASSERT_TRUE(result_);
  EXPECT_EQ(ReasonOf(result_->status()), Reason::kTxnConflict);
}

TEST_F(ExecutionTest, AnUnknownOutcomeIsNeverTriedAgain) {
  ASSERT_TRUE(Start(kPutAndGet).ok());
  Give({{.found = true}});
  Commit(Error(Reason::kOutcomeUnknown, "perhaps"));
  ASSERT_TRUE(result_);
  EXPECT_EQ(ReasonOf(result_->status()), Reason::kOutcomeUnknown);
  EXPECT_TRUE(strand_.timers.empty());
}

TEST_F(ExecutionTest, MistakesAreRefused) {
  for (const char* mistake :
       {R"(compare { key: "a" })", R"(compare { condition { absent: true } })", R"(success {})",
        R"(success { put {} })", R"(failure { get {} })"}) {
    EXPECT_EQ(ReasonOf(Start(mistake)), Reason::kBadRequest) << mistake;
  }
  EXPECT_EQ(ReasonOf(Start(R"(success { get { key: "a" keyspace: "none" } })")),
            Reason::kKeyspaceNotFound);
  v1::ExecuteRequest many;
  for (int i = 0; i <= 1000; ++i) many.add_success()->mutable_get()->set_key("k");
  KeyspaceNames names(&gateway_);
  EXPECT_EQ(ReasonOf(Decode(many, names).status()), Reason::kBatchTooLarge);
}

}  // namespace
}  // namespace flotilla
