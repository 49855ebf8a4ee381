#include "server/v1/session/transact_session.h"

#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <map>

#include "google/rpc/error_details.pb.h"
#include "tests/server/fake_gateway.h"
#include "tests/server/fake_transactions.h"
#include "tests/server/still_clock.h"

namespace flotilla {
namespace {

using Journal = std::vector<std::string>;

class TransactSessionTest : public ::testing::Test {
 protected:
  TransactSessionTest() { Open({}); }

  void Open(const TransactSession::Options& options) {
    session_ = std::make_shared<TransactSession>(
        options, &transactions_, &gateway_, &clock_,
        [this](OneShotTxn plan, MonoTime, OneShotRunner::HasRoom has_room,
               OneShotRunner::Callback done) {
          plans_.push_back(std::move(plan));
          has_room_.push_back(std::move(has_room));
          executions_.push_back(std::move(done));
        },
        [this](v1::TransactResponse message) {
          ++messages_;
          for (const v1::TxnResponse& one : message.responses()) {
            EXPECT_TRUE(answers_.emplace(one.id(), one).second) << one.id() << " twice";
            order_.push_back(one.id());
            unread_bytes_ += TransactSession::BytesOf(one);
          }
          unread_bytes_most_ = std::max(unread_bytes_most_, unread_bytes_);
          session_->SetBehind(unread_bytes_ > kUnreadBytesMax);
          if (message.responses().empty()) timestamp_ = message.timestamp();
        });
  }

  void Send(const std::string& text) {
    v1::TransactRequest batch;
    ASSERT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &batch)) << text;
    session_->OnRequests(batch);
  }

  // The reason of an error; else the kind of the answer; "-": there is none yet.
  std::string Answer(std::uint64_t id) const {
    const auto found = answers_.find(id);
    if (found == answers_.end()) return "-";
    const v1::TxnResponse& answer = found->second;
    if (!answer.has_error()) {
      return std::string(answer.GetDescriptor()->FindFieldByNumber(answer.response_case())->name());
    }
    google::rpc::ErrorInfo info;
    if (answer.error().details_size() == 1) EXPECT_TRUE(answer.error().details(0).UnpackTo(&info));
    return info.reason();
  }

  // The client takes all answers that there are.
  void ReadAnswers() {
    unread_bytes_ = 0;
    session_->SetBehind(false);
    session_->AskAgain();
  }

  // Each with its key and so many bytes, until none is open. Nothing else is in the journal.
  void AnswerGets(std::size_t bytes) {
    while (!transactions_.gets.empty()) {
      const std::string get = transactions_.journal.front();
      transactions_.journal.erase(transactions_.journal.begin());
      std::string value = get.substr(get.rfind(' ') + 1) + std::string(bytes, '.');
      FakeTransactions::Answer<FakeTransactions::Got>(
          transactions_.gets, FakeTransactions::Got{{.found = true, .value = std::move(value)}});
    }
  }

  static constexpr std::size_t kUnreadBytesMax = 30'000;

  FakeGateway gateway_;
  FakeTransactions transactions_;
  StillClock clock_;
  std::vector<OneShotTxn> plans_;
  std::vector<OneShotRunner::HasRoom> has_room_;
  std::vector<OneShotRunner::Callback> executions_;
  std::map<std::uint64_t, v1::TxnResponse> answers_;
  std::vector<std::uint64_t> order_;  // in which they came
  std::size_t unread_bytes_ = 0;
  std::size_t unread_bytes_most_ = 0;
  std::uint64_t timestamp_ = 0;
  int messages_ = 0;
  std::shared_ptr<TransactSession> session_;
};

TEST_F(TransactSessionTest, OneMessageMayHoldAWholeTransaction) {
  Send(R"(requests { id: 1 begin {} }
          requests { id: 2 put { key: "a" value: "1" ttl { seconds: 3 } } }
          requests { id: 3 set_savepoint { name: "s" } }
          requests { id: 4 delete { key: "b" } }
          requests { id: 5 roll_back_to { name: "s" } }
          requests { id: 6 commit {} })");
  EXPECT_EQ(transactions_.TakeJournal(), (Journal{"1: put a for 3000", "1: savepoint s",
                                                  "1: delete b", "1: back to s", "1: commit"}));
  EXPECT_EQ(Answer(6), "-");
  FakeTransactions::Answer<Timestamp>(transactions_.commits, Timestamp(77));
  for (std::uint64_t id = 2; id < 6; ++id) EXPECT_EQ(Answer(id), "done") << id;
  EXPECT_EQ(answers_[1].begun().transaction_id(), 1u);
  EXPECT_EQ(answers_[1].begun().read_timestamp(), 1001u);
  EXPECT_EQ(answers_[1].begun().node_id(), gateway_.self().value());
  EXPECT_EQ(answers_[6].committed().timestamp(), 77u);
  EXPECT_EQ(answers_[6].committed().group_id(), 7u);
  EXPECT_EQ(answers_[6].committed().leader_id(), 2u);
  EXPECT_EQ(session_->open(), 0u);
}

TEST_F(TransactSessionTest, WhatHasOnlyBeenTakenInIsToldWithTheAnswerToWhatFollows) {
  Send(R"(requests { id: 1 begin {} } requests { id: 2 get { key: "a" } })");
  EXPECT_EQ(messages_, 0);
  FakeTransactions::Answer<FakeTransactions::Got>(transactions_.gets, FakeTransactions::Got(1));
  EXPECT_EQ(messages_, 1);
  EXPECT_EQ(Answer(1), "begun");
  EXPECT_EQ(Answer(2), "get");
  Send(R"(requests { id: 3 put { key: "a" } } requests { id: 4 put { key: "b" } })");
  EXPECT_EQ(messages_, 2) << "nothing follows";
  EXPECT_EQ(Answer(3), "done");
  EXPECT_EQ(Answer(4), "done");
  Send(R"(requests { id: 5 put { key: "a" } } requests { id: 6 commit {} })");
  EXPECT_EQ(messages_, 2);
  FakeTransactions::Answer<Timestamp>(transactions_.commits, Timestamp(77));
  EXPECT_EQ(messages_, 3);
  EXPECT_EQ(Answer(5), "done");
  EXPECT_EQ(Answer(6), "committed");
}

TEST_F(TransactSessionTest, ABeginningThatTakesItsTimeIsToldWhenItHasCome) {
  transactions_.at_once = false;
  Send(R"(requests { id: 1 begin {} })");
  EXPECT_EQ(messages_, 0);
  transactions_.AnswerBegin();
  EXPECT_EQ(Answer(1), "begun");
}

TEST_F(TransactSessionTest, NothingOvertakesWhatHasNotBegun) {
  transactions_.at_once = false;
  Send(R"(requests { id: 1 begin { isolation: ISOLATION_READ_COMMITTED timeout { seconds: 5 } } }
          requests { id: 2 get { key: "a" } }
          requests { id: 3 put { key: "a" } })");
  EXPECT_TRUE(transactions_.journal.empty());
  EXPECT_EQ(transactions_.begun.front().isolation, kv::Isolation::kReadCommitted);
  EXPECT_EQ(transactions_.begun.front().timeout, Duration(std::chrono::seconds(5)));
  transactions_.AnswerBegin();
  EXPECT_EQ(transactions_.TakeJournal(), (Journal{"1: get 1 a"}));
  FakeTransactions::Answer<FakeTransactions::Got>(
      transactions_.gets, FakeTransactions::Got{{.found = true, .value = "v"}});
  EXPECT_EQ(answers_[2].get().value(), "v");
  EXPECT_EQ(transactions_.TakeJournal(), (Journal{"1: put a"}));
  EXPECT_EQ(Answer(3), "done");
}

TEST_F(TransactSessionTest, ReadsOfOneMomentRunTogetherAndWhatChangesWaitsForThem) {
  Send(R"(requests { id: 1 begin {} }
          requests { id: 2 get { key: "a" } }
          requests { id: 3 batch_get { keys: "b" keys: "c" } }
          requests { id: 4 scan { prefix: "p" limit: 5 } }
          requests { id: 5 put { key: "a" } }
          requests { id: 6 get { key: "a" } })");
  EXPECT_EQ(transactions_.TakeJournal(), (Journal{"1: get 1 a", "1: get 1 b c", "1: scan p..q"}));
  FakeTransactions::Answer<kv::ScanPage>(
      transactions_.scans, kv::ScanPage{.rows = {{.key = "p1"}}, .more = true, .resume_key = "p2"});
  EXPECT_EQ(answers_[4].scan().rows(0).key(), "p1");
  EXPECT_FALSE(answers_[4].scan().continuation_token().empty());
  FakeTransactions::Answer<FakeTransactions::Got>(transactions_.gets, FakeTransactions::Got(1));
  EXPECT_TRUE(transactions_.journal.empty()) << "one is still under way";
  FakeTransactions::Answer<FakeTransactions::Got>(transactions_.gets, FakeTransactions::Got(2));
  EXPECT_EQ(answers_[3].batch_get().results_size(), 2);
  EXPECT_EQ(transactions_.TakeJournal(), (Journal{"1: put a", "1: get 1 a"}));
  Send(R"(requests { id: 7 scan { prefix: "x" continuation_token: "forged" } })");
  EXPECT_EQ(Answer(7), "BAD_TOKEN");
}

TEST_F(TransactSessionTest, AtTheLowerLevelsReadsRunOneByOne) {
  Send(R"(requests { id: 1 begin { isolation: ISOLATION_READ_COMMITTED } }
          requests { id: 2 get { key: "a" } }
          requests { id: 3 get { key: "b" } })");
  EXPECT_EQ(transactions_.TakeJournal(), (Journal{"1: get 1 a"}));
}

TEST_F(TransactSessionTest, TransactionsOfOneStreamAreIndependent) {
  Send(R"(requests { id: 1 transaction: 7 begin {} }
          requests { id: 2 transaction: 8 begin {} }
          requests { id: 3 transaction: 7 get { key: "a" } }
          requests { id: 4 transaction: 7 commit {} }
          requests { id: 5 transaction: 8 put { key: "b" } }
          requests { id: 6 transaction: 8 commit {} })");
  EXPECT_EQ(transactions_.TakeJournal(), (Journal{"1: get 1 a", "2: put b", "2: commit"}));
  EXPECT_EQ(session_->open(), 2u);
}

TEST_F(TransactSessionTest, AFailedWriteKeepsTheCommitFromHappening) {
  transactions_.next_write = Error(Reason::kBatchTooLarge, "too many");
  Send(R"(requests { id: 1 begin {} }
          requests { id: 2 put { key: "a" } }
          requests { id: 3 put { key: "b" } }
          requests { id: 4 get { key: "b" } }
          requests { id: 5 commit {} })");
  for (std::uint64_t id = 2; id <= 5; ++id) EXPECT_EQ(Answer(id), "BATCH_TOO_LARGE") << id;
  EXPECT_EQ(transactions_.TakeJournal(), (Journal{"1: put a", "1: rollback"}));
  EXPECT_EQ(session_->open(), 0u);
}

TEST_F(TransactSessionTest, RollingBackToASavepointMendsAFailedTransaction) {
  Send(R"(requests { id: 1 begin {} }
          requests { id: 2 set_savepoint { name: "s" } }
          requests { id: 3 put {} }
          requests { id: 4 set_savepoint { name: "t" } }
          requests { id: 5 roll_back_to { name: "s" } }
          requests { id: 6 put { key: "b" } }
          requests { id: 7 set_savepoint {} })");
  EXPECT_EQ(Answer(3), "BAD_REQUEST");
  EXPECT_EQ(Answer(4), "BAD_REQUEST");
  EXPECT_EQ(Answer(6), "done");
  EXPECT_EQ(Answer(7), "BAD_REQUEST") << "a savepoint without a name";
  EXPECT_EQ(transactions_.TakeJournal(), (Journal{"1: savepoint s", "1: back to s", "1: put b"}));
}

TEST_F(TransactSessionTest, ANumberIsFreeAgainAfterTheEnd) {
  Send(R"(requests { id: 1 begin {} }
          requests { id: 2 commit {} }
          requests { id: 3 begin {} }
          requests { id: 4 begin {} }
          requests { id: 5 commit {} }
          requests { id: 6 roll_back {} })");
  FakeTransactions::Answer<Timestamp>(transactions_.commits,
                                      Error(Reason::kTxnConflict, "a key has changed"));
  EXPECT_EQ(Answer(2), "TXN_CONFLICT");
  EXPECT_EQ(Answer(3), "begun");
  EXPECT_EQ(Answer(4), "BAD_REQUEST") << "the number is in use";
  EXPECT_EQ(Answer(5), "BAD_REQUEST") << "what was meant for another transaction is not done";
  EXPECT_EQ(Answer(6), "done");
  Send(R"(requests { id: 7 get { key: "a" } } requests { id: 8 commit {} }
          requests { id: 9 roll_back {} })");
  EXPECT_EQ(Answer(7), "TXN_NOT_FOUND");
  EXPECT_EQ(Answer(8), "TXN_NOT_FOUND");
  EXPECT_EQ(Answer(9), "done");
  EXPECT_EQ(session_->open(), 0u);
}

TEST_F(TransactSessionTest, WhatFollowsABeginThatFailedFailsLikeIt) {
  transactions_.at_once = false;
  Send(R"(requests { id: 1 begin {} } requests { id: 2 put { key: "a" } }
          requests { id: 3 commit {} })");
  transactions_.AnswerBegin(Error(Reason::kNoQuorum, "no oracle"));
  for (std::uint64_t id = 1; id <= 3; ++id) EXPECT_EQ(Answer(id), "NO_QUORUM") << id;
  EXPECT_EQ(session_->open(), 0u);
}

TEST_F(TransactSessionTest, ABrokenStreamRollsBackWhatIsOpenButNoCommit) {
  Send(R"(requests { id: 1 transaction: 1 begin {} }
          requests { id: 2 transaction: 2 begin {} }
          requests { id: 3 transaction: 2 commit {} }
          requests { id: 4 transaction: 3 begin {} }
          requests { id: 5 transaction: 3 get { key: "a" } }
          requests { id: 6 transaction: 3 commit {} })");
  transactions_.at_once = false;
  Send(R"(requests { id: 7 transaction: 4 begin {} } requests { id: 8 transaction: 4 commit {} })");
  transactions_.TakeJournal();
  session_->Close();
  Journal journal = transactions_.TakeJournal();
  std::sort(journal.begin(), journal.end());
  EXPECT_EQ(journal, (Journal{"1: rollback", "3: rollback"}));
  FakeTransactions::Answer<FakeTransactions::Got>(transactions_.gets, FakeTransactions::Got(1));
  FakeTransactions::Answer<Timestamp>(transactions_.commits, Timestamp(5));
  transactions_.AnswerBegin();
  EXPECT_EQ(transactions_.TakeJournal(), (Journal{"4: rollback"})) << "the late one, too";
  EXPECT_EQ(Answer(3), "-");
}

TEST_F(TransactSessionTest, KeyspacesAreThoseOfTheRequestElseOfTheTransaction) {
  gateway_.AddKeyspace("blue", 5);
  Send(R"(requests { id: 1 begin { keyspace: "blue" } }
          requests { id: 2 get { key: "a" } }
          requests { id: 3 get { key: "a" keyspace: "default" } }
          requests { id: 4 get { key: "a" keyspace: "red" } })");
  EXPECT_EQ(transactions_.TakeJournal(), (Journal{"1: get 5 a", "1: get 1 a"}));
  FakeGateway::Refresh refresh = gateway_.TakeRefresh();
  gateway_.AddKeyspace("red", 6);
  refresh.done(absl::OkStatus());
  EXPECT_EQ(transactions_.TakeJournal(), (Journal{"1: get 6 a"}));
  Send(R"(requests { id: 5 transaction: 9 begin { keyspace: "none" } })");
  gateway_.TakeRefresh().done(absl::OkStatus());
  EXPECT_EQ(Answer(5), "KEYSPACE_NOT_FOUND");
}

TEST_F(TransactSessionTest, OptionsAreChecked) {
  Send(R"(requests { id: 1 transaction: 1 begin { isolation: 99 } }
          requests { id: 2 transaction: 2 begin { timeout { seconds: 700 } } }
          requests { id: 3 transaction: 3 begin { timeout {} } }
          requests { id: 4 transaction: 4 begin { read_only: true read_timestamp: 9 } }
          requests { id: 5 })");
  for (std::uint64_t id = 1; id <= 3; ++id) EXPECT_EQ(Answer(id), "BAD_REQUEST") << id;
  EXPECT_EQ(Answer(4), "begun");
  EXPECT_EQ(transactions_.begun.back().read_timestamp, Timestamp(9));
  EXPECT_TRUE(transactions_.begun.back().read_only);
  EXPECT_EQ(Answer(5), "UNIMPLEMENTED");
}

TEST_F(TransactSessionTest, BeyondTheBoundsNothingIsDoneInPart) {
  Open({.transactions_max = 2, .requests_max = 3});
  transactions_.at_once = false;
  Send(R"(requests { id: 1 transaction: 1 begin {} }
          requests { id: 2 transaction: 1 put { key: "a" } }
          requests { id: 3 transaction: 1 put { key: "b" } }
          requests { id: 4 transaction: 1 put { key: "c" } }
          requests { id: 5 transaction: 1 commit {} })");
  EXPECT_EQ(Answer(4), "OVERLOADED");
  EXPECT_EQ(Answer(5), "OVERLOADED");
  transactions_.AnswerBegin();
  EXPECT_EQ(Answer(3), "done");
  Send(R"(requests { id: 6 transaction: 1 commit {} })");
  EXPECT_EQ(Answer(6), "OVERLOADED") << "without what was refused it is not the same";
  EXPECT_EQ(transactions_.TakeJournal(), (Journal{"1: put a", "1: put b", "1: rollback"}));
  Send(R"(requests { id: 7 transaction: 1 begin {} } requests { id: 8 transaction: 2 begin {} }
          requests { id: 9 transaction: 3 begin {} })");
  EXPECT_EQ(Answer(9), "OVERLOADED");
}

// Nothing of it was under way when a request was refused: nothing that ends says so.
TEST_F(TransactSessionTest, AnIdleTransactionOutlivesItsRefusedRequests) {
  Open({.requests_max = 1});
  Send(R"(requests { id: 1 transaction: 1 begin {} })");
  Send(R"(requests { id: 2 transaction: 2 begin {} })");
  Send(R"(requests { id: 3 transaction: 3 begin {} })");
  Send(R"(requests { id: 4 transaction: 2 get { key: "a" } })");
  Send(R"(requests { id: 5 transaction: 1 put { key: "a" } })");
  EXPECT_EQ(Answer(5), "OVERLOADED");
  Send(R"(requests { id: 6 transaction: 3 roll_back {} })");
  EXPECT_EQ(Answer(6), "done") << "however much is open";
  FakeTransactions::Answer<FakeTransactions::Got>(transactions_.gets, FakeTransactions::Got(1));
  Send(R"(requests { id: 7 transaction: 1 put { key: "b" } })");
  EXPECT_EQ(Answer(7), "OVERLOADED") << "without what was refused it is not the same";
  Send(R"(requests { id: 8 transaction: 1 roll_back {} })");
  EXPECT_EQ(Answer(8), "done");
  Send(R"(requests { id: 9 transaction: 2 roll_back {} })");
  EXPECT_EQ(session_->open(), 0u);
  EXPECT_EQ(transactions_.TakeJournal(),
            (Journal{"2: get 1 a", "3: rollback", "1: rollback", "2: rollback"}));
}

TEST_F(TransactSessionTest, WhoReadEarlyIsToldHowItWasWhenItRollsBack) {
  Open({});
  Send(R"(requests { id: 1 transaction: 1 begin { early_reads: true } }
          requests { id: 2 transaction: 1 roll_back { confirm: true } }
          requests { id: 3 transaction: 2 begin {} }
          requests { id: 4 transaction: 2 roll_back { confirm: true } })");
  EXPECT_TRUE(transactions_.begun[0].early_reads);
  EXPECT_FALSE(transactions_.begun[1].early_reads);
  EXPECT_EQ(Answer(2) + Answer(4), "--");
  transactions_.confirms[0](absl::OkStatus());
  transactions_.confirms[1](Error(Reason::kTxnConflict, "lost"));
  EXPECT_EQ(Answer(2), "done");
  EXPECT_EQ(Answer(4), "TXN_CONFLICT");
  EXPECT_EQ(session_->open(), 0u);
}

// Rollbacks are taken in beyond the bounds, but do not pile up.
TEST_F(TransactSessionTest, OfManyRollbacksThatWaitOneIsTakenIn) {
  Open({.requests_max = 2});
  Send(R"(requests { id: 1 begin {} })");
  Send(R"(requests { id: 2 get { key: "a" } } requests { id: 3 put { key: "a" } }
          requests { id: 4 roll_back {} } requests { id: 5 roll_back {} })");
  EXPECT_EQ(Answer(4), "-");
  EXPECT_EQ(Answer(5), "OVERLOADED");
  FakeTransactions::Answer<FakeTransactions::Got>(transactions_.gets, FakeTransactions::Got(1));
  EXPECT_EQ(Answer(4), "done");
  EXPECT_EQ(session_->open(), 0u);
}

// One that could not be read would end the stream, with all its transactions.
TEST_F(TransactSessionTest, ASavepointMayHaveAnyName) {
  v1::TransactRequest batch;
  batch.add_requests()->mutable_begin();
  batch.add_requests()->mutable_set_savepoint()->set_name("\xff");
  batch.add_requests()->mutable_roll_back_to()->set_name("\xff");
  for (int i = 0; i < 3; ++i) batch.mutable_requests(i)->set_id(static_cast<std::uint64_t>(i) + 1);
  v1::TransactRequest read;
  ASSERT_TRUE(read.ParseFromString(batch.SerializeAsString()));
  session_->OnRequests(read);
  EXPECT_EQ(Answer(3), "done");
}

// It is no transaction's, waits for none, and keeps none waiting.
TEST_F(TransactSessionTest, OneRequestMayBeAWholeTransaction) {
  Send(R"(requests { id: 1 begin {} } requests { id: 2 commit {} }
          requests { id: 3 execute { compare { key: "a" condition { absent: true } }
                                     success { put { key: "a" value: "1" } } } }
          requests { id: 4 execute { keyspace: "none" } })");
  gateway_.TakeRefresh().done(absl::OkStatus());
  EXPECT_EQ(Answer(2), "-");
  EXPECT_EQ(Answer(3), "-");
  EXPECT_EQ(Answer(4), "KEYSPACE_NOT_FOUND");
  ASSERT_EQ(plans_.size(), 1u);
  EXPECT_EQ(plans_[0].compare[0].key, "a");
  OneShotResult result{.succeeded = true,
                       .timestamp = Timestamp(7),
                       .home = {.group = GroupId(7), .leader = NodeId(2)}};
  result.results.push_back({.found = true, .value = "v"});
  executions_[0](std::move(result));
  EXPECT_EQ(Answer(3), "executed");
  EXPECT_EQ(answers_[3].executed().timestamp(), 7u);
  EXPECT_EQ(answers_[3].executed().group_id(), 7u);
  EXPECT_EQ(answers_[3].executed().leader_id(), 2u);
  EXPECT_EQ(answers_[3].executed().results(0).value(), "v");
  EXPECT_EQ(Answer(2), "-");
}

// ---- a client that asks for much, and takes its time -------------------------------------------

TEST_F(TransactSessionTest, LargeReadsWaitUntilTheClientHasTakenWhatThereIs) {
  constexpr std::size_t kValueBytes = 10'000;
  Open({.room_bytes = 3 * kValueBytes});
  std::string requests = "requests { id: 1 begin {} }";
  for (int id = 2; id <= 41; ++id) {
    const std::string number = std::to_string(id);
    requests += "requests { id: " + number + " get { key: 'k" + number + "' } }";
  }
  Send(requests + "requests { id: 42 commit {} }");
  AnswerGets(kValueBytes);
  Send(
      R"(requests { id: 43 transaction: 1 begin {} } requests { id: 44 transaction: 1 commit {} })");
  EXPECT_EQ(transactions_.TakeJournal(), (Journal{"2: commit"})) << "others do not wait for them";
  for (int round = 0; round < 40 && Answer(41) == "-"; ++round) {
    ReadAnswers();
    AnswerGets(kValueBytes);
  }
  EXPECT_EQ(transactions_.TakeJournal(), (Journal{"1: commit"}));
  // One that came when there was room still, and those that were made again together.
  EXPECT_LE(unread_bytes_most_, kUnreadBytesMax + 4 * (kValueBytes + 100));
  EXPECT_EQ(order_.size(), 41u);
  EXPECT_TRUE(std::is_sorted(order_.begin(), order_.end()));
  for (std::uint64_t id = 2; id <= 41; ++id) {
    EXPECT_TRUE(answers_[id].get().value().starts_with("k" + std::to_string(id) + ".")) << id;
  }
}

TEST_F(TransactSessionTest, AnAnswerThatIsLargerThanTheRoomComesAlone) {
  Open({.room_bytes = 1'000});
  Send(R"(requests { id: 1 begin {} } requests { id: 2 get { key: "a" } }
          requests { id: 3 get { key: "b" } } requests { id: 4 get { key: "c" } })");
  for (std::uint64_t id = 2; id <= 4; ++id) {
    AnswerGets(2 * kUnreadBytesMax);
    EXPECT_EQ(Answer(id), "get");
    EXPECT_EQ(order_.size(), id);
    ReadAnswers();
  }
}

TEST_F(TransactSessionTest, AReadWhoseTimeIsUpWhileItWaitsForRoomIsNotMadeAgain) {
  Send(R"(requests { id: 1 begin {} } requests { id: 2 timeout_ms: 250 get { key: "a" } })");
  session_->SetBehind(true);
  AnswerGets(2'000);
  EXPECT_EQ(Answer(2), "-");
  clock_.now += std::chrono::seconds(1);
  ReadAnswers();
  EXPECT_EQ(Answer(2), "DEADLINE_EXCEEDED");
  EXPECT_TRUE(transactions_.gets.empty());
}

TEST_F(TransactSessionTest, AnEmptyMessageIsAnsweredAtOnce) {
  gateway_.newest = Timestamp(42);
  Send("");
  EXPECT_EQ(timestamp_, 42u);
}

TEST_F(TransactSessionTest, OneShotsWaitForRoomForTheirAnswersBeforeTheyCommit) {
  constexpr std::size_t kCount = 40;
  constexpr std::size_t kBytes = 10'000;
  constexpr std::size_t kRoom = 3 * kBytes;
  Open({.room_bytes = kRoom});
  for (std::size_t id = 1; id <= kCount; ++id) {
    Send("requests { id: " + std::to_string(id) + R"( execute { success { get { key: "a" } } } })");
  }
  std::size_t commits = 0;
  for (std::size_t round = 0; round < 2 * kCount; ++round) {
    if (executions_.empty()) ReadAnswers();
    // All have read before any commits.
    std::vector<bool> fits;
    for (const auto& has_room : std::exchange(has_room_, {})) fits.push_back(has_room(kBytes));
    std::vector<OneShotRunner::Callback> running = std::exchange(executions_, {});
    for (std::size_t i = 0; i < running.size(); ++i) {
      if (!fits[i]) {
        running[i](Error(Reason::kOverloaded, "no room"));
        continue;
      }
      ++commits;
      running[i](OneShotResult{.results = {{.found = true, .value = std::string(kBytes, '.')}}});
    }
  }
  EXPECT_EQ(commits, kCount);
  for (std::size_t id = 1; id <= kCount; ++id) EXPECT_EQ(Answer(id), "executed") << id;
  EXPECT_LT(unread_bytes_most_, kUnreadBytesMax + kRoom + kBytes);
  EXPECT_EQ(std::get<OneShotTxn::Get>(plans_.back().success.front()).key, "a");
}

}  // namespace
}  // namespace flotilla
