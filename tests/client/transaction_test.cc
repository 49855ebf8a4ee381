// Transaction, over a network that the test plays.
#include "client/transaction.h"

#include <gtest/gtest.h>

#include "client/errors.h"
#include "tests/client/fake_world.h"

namespace flotilla::client {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

class TransactionTest : public ::testing::Test {
 protected:
  TransactionTest() {
    ClientOptions options;
    options.endpoints = {"a:1", "b:1"};
    client_ = world_.NewClient(options);
  }

  FakeTxnStream& Stream() { return *world_.connector.txn_streams.back(); }
  std::size_t streams() const { return world_.connector.txn_streams.size(); }
  FakeTxnStream& Accepted() {
    Stream().Accept();
    return Stream();
  }

  // The kinds of the requests of a message.
  static std::string Kinds(const v1::TransactRequest& batch) {
    std::string kinds;
    for (const v1::TxnRequest& one : batch.requests()) {
      if (!kinds.empty()) kinds += " ";
      kinds += one.GetDescriptor()->FindFieldByNumber(one.request_case())->name();
    }
    return kinds;
  }
  // Success for every request of a message.
  static v1::TransactResponse Answers(const v1::TransactRequest& batch) {
    v1::TransactResponse out;
    for (const v1::TxnRequest& one : batch.requests()) {
      v1::TxnResponse& response = *out.add_responses();
      response.set_id(one.id());
      if (one.has_begin()) {
        response.mutable_begun()->set_transaction_id(500 + one.transaction());
      } else if (one.has_get()) {
        response.mutable_get()->set_found(true);
        response.mutable_get()->set_value("value of " + one.get().key());
      } else if (one.has_commit()) {
        response.mutable_committed()->set_timestamp(77);
      } else {
        response.mutable_done();
      }
    }
    return out;
  }
  static v1::TransactResponse Failure(const v1::TxnRequest& request, Reason reason) {
    v1::TransactResponse out;
    out.add_responses()->set_id(request.id());
    ToWire(Error(reason, "no"), out.mutable_responses(0)->mutable_error());
    return out;
  }

  // Each of eight transactions reads.
  void ReadAll() {
    for (const auto& reader : readers_) reader->GetAsync("b", plain_, [](const auto&) {});
    Stream().Flush();  // the first has left alone, the others together
    Stream().Flush();
  }
  FakeTxnStream& LearnHowLongReadsTake() {
    for (int i = 0; i < 8; ++i) readers_.push_back(client_->Begin());
    readers_[0]->GetAsync("a", plain_, [](const auto&) {});
    FakeTxnStream& stream = Accepted();
    std::size_t answered = 0;
    for (int round = 0; round < 60; ++round) {
      ReadAll();
      world_.executor.Advance(milliseconds(4));
      while (answered < stream.batches.size()) stream.Respond(Answers(stream.batches[answered++]));
    }
    return stream;
  }

  FakeWorld world_;
  std::unique_ptr<Client> client_;
  std::vector<std::unique_ptr<Transaction>> readers_;
  const TxnCallOptions plain_;
};

TEST_F(TransactionTest, OneThatOnlyWritesIsOneMessage) {
  const auto txn = client_->Begin({.isolation = Isolation::kRepeatableRead, .keyspace = "blue"});
  EXPECT_TRUE(txn->Put("a", "1", {.ttl = milliseconds(1500)}).ok());
  EXPECT_TRUE(txn->SetSavepoint("s").ok());
  EXPECT_TRUE(txn->Delete("b", {.keyspace = "red"}).ok());
  EXPECT_EQ(streams(), 0u);
  Result<Timestamp> done;
  txn->CommitAsync(done.Into());
  FakeTxnStream& stream = Accepted();
  ASSERT_EQ(stream.batches.size(), 1u);
  const v1::TransactRequest& batch = stream.batches[0];
  EXPECT_EQ(Kinds(batch), "begin put set_savepoint delete commit");
  EXPECT_EQ(batch.requests(0).begin().isolation(), v1::ISOLATION_REPEATABLE_READ);
  EXPECT_EQ(batch.requests(0).begin().keyspace(), "blue");
  EXPECT_EQ(batch.requests(1).put().ttl().seconds(), 1);
  EXPECT_FALSE(batch.requests(1).put().has_keyspace());
  EXPECT_EQ(batch.requests(3).delete_().keyspace(), "red");
  EXPECT_FALSE(done.done());
  stream.Respond(Answers(batch));
  ASSERT_TRUE(done.done());
  EXPECT_EQ(*done.answer(), Timestamp(77));
  EXPECT_EQ(ReasonOf(txn->Put("c", "1")), Reason::kBadRequest) << "it has ended";
  EXPECT_GT(txn->id(), 500u);
}

TEST_F(TransactionTest, ManyShareOneStreamAndLeaveTogether) {
  const auto first = client_->Begin();
  const auto second = client_->Begin();
  const auto third = client_->Begin();
  Result<GetResult> got[3];
  first->GetAsync("a", plain_, got[0].Into());
  FakeTxnStream& stream = Accepted();
  ASSERT_EQ(stream.batches.size(), 1u);
  second->GetAsync("b", plain_, got[1].Into());
  third->GetAsync("c", plain_, got[2].Into());
  EXPECT_EQ(stream.batches.size(), 1u) << "the first is still being sent";
  stream.Flush();
  ASSERT_EQ(stream.batches.size(), 2u);
  EXPECT_EQ(Kinds(stream.batches[1]), "begin get begin get");
  EXPECT_EQ(streams(), 1u);
  stream.Flush();
  stream.Respond(Answers(stream.batches[1]));
  EXPECT_EQ(got[2].answer()->value, "value of c");
  EXPECT_FALSE(got[0].done());
  stream.Respond(Answers(stream.batches[0]));
  EXPECT_EQ(got[0].answer()->value, "value of a");
}

TEST_F(TransactionTest, RequestsWaitForCompanyWhileMostAnswersAreOwed) {
  FakeTxnStream& stream = LearnHowLongReadsTake();
  ReadAll();
  const std::size_t before = stream.batches.size();
  const auto another = client_->Begin();
  another->GetAsync("c", plain_, [](const auto&) {});
  EXPECT_EQ(stream.batches.size(), before) << "eight are owed";
  world_.executor.Advance(milliseconds(9));
  ASSERT_EQ(stream.batches.size(), before + 1) << "it has waited long enough";
  EXPECT_EQ(Kinds(stream.batches.back()), "begin get");
}

TEST_F(TransactionTest, WhatMayTakeLongIsNotWaitedFor) {
  FakeTxnStream& stream = LearnHowLongReadsTake();
  const auto locks = client_->Begin({.locking = Locking::kPessimistic});
  for (int i = 0; i < 8; ++i) {
    locks->GetAsync("a", plain_, [](const auto&) {});
    readers_[0]->GetAsync("a", {.lock = TxnLock{}}, [](const auto&) {});
    readers_[1]->ScanPageAsync({}, "", plain_, [](const auto&) {});
  }
  stream.Flush();
  stream.Flush();
  const std::size_t before = stream.batches.size();
  readers_[2]->GetAsync("b", plain_, [](const auto&) {});
  EXPECT_EQ(stream.batches.size(), before + 1);
}

TEST_F(TransactionTest, WhatCallbacksBringAboutLeavesTogether) {
  const auto one = client_->Begin();
  const auto two = client_->Begin();
  Result<Timestamp> done[2];
  one->GetAsync("a", plain_, [&](const StatusOr<GetResult>&) { one->CommitAsync(done[0].Into()); });
  two->GetAsync("b", plain_, [&](const StatusOr<GetResult>&) { two->CommitAsync(done[1].Into()); });
  FakeTxnStream& stream = Accepted();
  EXPECT_EQ(Kinds(stream.batches[0]), "begin get begin get");
  stream.Flush();
  stream.Respond(Answers(stream.batches[0]));
  ASSERT_EQ(stream.batches.size(), 2u);
  EXPECT_EQ(Kinds(stream.batches[1]), "commit commit");
}

TEST_F(TransactionTest, WhileNoNodeHasSeenItItGoesWhereOneCanBeReached) {
  const auto txn = client_->Begin();
  EXPECT_TRUE(txn->Put("a", "1").ok());
  Result<Timestamp> done;
  txn->CommitAsync(done.Into());
  const std::string first = Stream().address;
  Stream().Break(Error(Reason::kUnreachable, "refused"));
  ASSERT_EQ(streams(), 2u);
  EXPECT_NE(Stream().address, first);
  EXPECT_EQ(Kinds(Accepted().batches.at(0)), "begin put commit");
  Stream().Respond(Answers(Stream().batches[0]));
  EXPECT_TRUE(done.answer().ok());
}

TEST_F(TransactionTest, WhereNoneCanItSaysSo) {
  const auto txn = client_->Begin();
  Result<GetResult> got;
  txn->GetAsync("a", plain_, got.Into());
  Stream().Break(Error(Reason::kUnreachable, "a is down"));
  Stream().Break(Error(Reason::kUnreachable, "b is down"));
  EXPECT_EQ(got.reason(), Reason::kUnreachable);
}

TEST_F(TransactionTest, WhenTheStreamBreaksACommitThatLeftIsUnknownAndNothingElseIs) {
  const auto sent = client_->Begin();
  const auto read_only = client_->Begin();
  const auto reading = client_->Begin();
  const auto unsent = client_->Begin();
  Result<Timestamp> done[3];
  Result<GetResult> got;
  EXPECT_TRUE(sent->Put("a", "1").ok());
  sent->CommitAsync(done[0].Into());
  read_only->CommitAsync(done[1].Into());
  reading->GetAsync("a", plain_, got.Into());
  Result<GetResult> before;
  unsent->GetAsync("a", plain_, before.Into());
  FakeTxnStream& stream = Accepted();
  EXPECT_TRUE(unsent->Put("b", "1").ok());
  unsent->CommitAsync(done[2].Into());
  stream.Break(Error(Reason::kUnreachable, "reset by peer"));
  EXPECT_EQ(done[0].reason(), Reason::kOutcomeUnknown);
  EXPECT_EQ(done[1].reason(), Reason::kUnreachable) << "it had nothing to commit";
  EXPECT_EQ(got.reason(), Reason::kUnreachable);
  EXPECT_EQ(done[2].reason(), Reason::kUnreachable) << "its commit had not left";
  EXPECT_EQ(streams(), 1u);
  Result<GetResult> again;
  reading->GetAsync("a", plain_, again.Into());
  EXPECT_EQ(again.reason(), Reason::kUnreachable) << "it does not begin again by itself";
  EXPECT_EQ(streams(), 1u);
}

TEST_F(TransactionTest, AMalformedResponseLeavesACommitInDoubt) {
  const auto txn = client_->Begin();
  ASSERT_TRUE(txn->Put("a", "1").ok());
  Result<Timestamp> done;
  txn->CommitAsync(done.Into());
  FakeTxnStream& stream = Accepted();
  v1::TransactResponse responses = Answers(stream.batches[0]);
  responses.mutable_responses()->rbegin()->mutable_done();
  stream.Respond(responses);
  ASSERT_TRUE(done.done());
  EXPECT_EQ(ReasonOf(done.answer().status()), Reason::kOutcomeUnknown);
}

TEST_F(TransactionTest, OneThatIsDroppedIsRolledBackIfItHasBegun) {
  client_->Begin()->Put("a", "1").IgnoreError();
  EXPECT_EQ(streams(), 0u);
  auto txn = client_->Begin();
  Result<GetResult> got;
  txn->GetAsync("a", plain_, got.Into());
  FakeTxnStream& stream = Accepted();
  stream.Flush();
  EXPECT_TRUE(txn->Put("b", "1").ok());
  txn.reset();
  EXPECT_EQ(Kinds(stream.batches.at(1)), "roll_back");
}

TEST_F(TransactionTest, AFlushDoesNotWaitForWritesAfterIt) {
  const auto txn = client_->Begin();
  EXPECT_TRUE(txn->Put("a", "1").ok());
  int flushed = 0;
  txn->FlushAsync([&](const Status& status) { flushed += status.ok() ? 1 : 100; });
  EXPECT_TRUE(txn->Put("b", "1").ok());
  FakeTxnStream& stream = Accepted();
  EXPECT_EQ(flushed, 0);
  stream.Respond(Answers(stream.batches.at(0)));
  EXPECT_EQ(flushed, 1);
  txn->FlushAsync([&](const Status& status) { flushed += status.ok() ? 1 : 100; });
  stream.Flush();
  EXPECT_EQ(flushed, 1);
  stream.Respond(Answers(stream.batches.at(1)));
  EXPECT_EQ(flushed, 2);
}

TEST_F(TransactionTest, AWriteThatFailedFailsTheCommit) {
  const auto txn = client_->Begin();
  EXPECT_TRUE(txn->Put("a", "1").ok());
  Status flushed = absl::UnknownError("not yet");
  txn->FlushAsync([&](const Status& status) { flushed = status; });
  FakeTxnStream& stream = Accepted();
  EXPECT_EQ(Kinds(stream.batches[0]), "begin put");
  stream.Flush();
  v1::TransactResponse answers = Answers(stream.batches[0]);
  *answers.mutable_responses(1) =
      Failure(stream.batches[0].requests(1), Reason::kBatchTooLarge).responses(0);
  stream.Respond(answers);
  EXPECT_EQ(ReasonOf(flushed), Reason::kBatchTooLarge);
  EXPECT_EQ(ReasonOf(txn->Put("b", "1")), Reason::kBatchTooLarge);
  Result<Timestamp> done;
  txn->CommitAsync(done.Into());
  EXPECT_EQ(done.reason(), Reason::kBatchTooLarge);
  EXPECT_EQ(Kinds(stream.batches.at(1)), "roll_back");
}

TEST_F(TransactionTest, RollingBackToASavepointMendsIt) {
  const auto txn = client_->Begin();
  EXPECT_TRUE(txn->SetSavepoint("s").ok());
  EXPECT_TRUE(txn->Put("a", "1").ok());
  txn->FlushAsync([](const Status&) {});
  FakeTxnStream& stream = Accepted();
  stream.Flush();
  v1::TransactResponse answers = Answers(stream.batches[0]);
  *answers.mutable_responses(2) =
      Failure(stream.batches[0].requests(2), Reason::kValueTooLarge).responses(0);
  stream.Respond(answers);
  EXPECT_FALSE(txn->Put("b", "1").ok());
  EXPECT_TRUE(txn->RollBackTo("s").ok());
  EXPECT_TRUE(txn->Put("b", "1").ok());
  Result<Timestamp> done;
  txn->CommitAsync(done.Into());
  EXPECT_EQ(Kinds(stream.batches.at(1)), "roll_back_to put commit");
  stream.Respond(Answers(stream.batches[1]));
  EXPECT_TRUE(done.answer().ok());
}

TEST_F(TransactionTest, ASavepointThatWasRefusedDoesNotPassForAnOlderOneOfItsName) {
  const auto txn = client_->Begin({.locking = Locking::kPessimistic});
  EXPECT_TRUE(txn->SetSavepoint("i").ok());
  EXPECT_TRUE(txn->Put("a", "1").ok());
  EXPECT_TRUE(txn->SetSavepoint("i").ok());
  FakeTxnStream& stream = Accepted();
  ASSERT_EQ(Kinds(stream.batches[0]), "begin set_savepoint put set_savepoint");
  stream.Flush();
  v1::TransactResponse answers = Answers(stream.batches[0]);
  for (const int failed : {2, 3}) {
    *answers.mutable_responses(failed) =
        Failure(stream.batches[0].requests(failed), Reason::kLockTimeout).responses(0);
  }
  stream.Respond(answers);
  EXPECT_EQ(ReasonOf(txn->Put("b", "1")), Reason::kLockTimeout);
  EXPECT_TRUE(txn->RollBackTo("i").ok());
  ASSERT_EQ(Kinds(stream.batches.at(1)), "roll_back_to");
  const std::string& back_to = stream.batches[1].requests(0).roll_back_to().name();
  EXPECT_NE(back_to, stream.batches[0].requests(1).set_savepoint().name());
  EXPECT_EQ(back_to, stream.batches[0].requests(3).set_savepoint().name());
  stream.Flush();
  stream.Respond(Failure(stream.batches[1].requests(0), Reason::kBadRequest));
  Result<Timestamp> done;
  txn->CommitAsync(done.Into());
  EXPECT_EQ(done.reason(), Reason::kBadRequest);
  EXPECT_NE(MessageOf(done.answer().status()).find("savepoint 'i'"), std::string::npos);
}

TEST_F(TransactionTest, RollingBackToASavepointForgetsThoseAfterIt) {
  const auto txn = client_->Begin();
  for (const char* name : {"i", "j", "i"}) EXPECT_TRUE(txn->SetSavepoint(name).ok());
  for (const char* name : {"i", "j", "i", "k"}) EXPECT_TRUE(txn->RollBackTo(name).ok());
  txn->FlushAsync([](const Status&) {});
  const v1::TransactRequest& batch = Accepted().batches.at(0);
  const auto set = [&](int i) { return batch.requests(1 + i).set_savepoint().name(); };
  const auto back = [&](int i) { return batch.requests(4 + i).roll_back_to().name(); };
  EXPECT_EQ(back(0), set(2));
  EXPECT_EQ(back(1), set(1));
  EXPECT_EQ(back(2), set(0)) << "the one after j is gone";
  for (int i = 0; i < 3; ++i) EXPECT_NE(back(3), set(i)) << "there never was one";
}

// Nodes end a stream that brings text of other bytes, and all transactions that are on it.
TEST_F(TransactionTest, NamesThatAreNoUtf8DoNotLeaveTheClient) {
  const auto nowhere = client_->Begin({.keyspace = "\xff"});
  EXPECT_EQ(ReasonOf(nowhere->Put("a", "1")), Reason::kBadRequest);
  EXPECT_EQ(ReasonOf(nowhere->RollBackTo("s")), Reason::kBadRequest);
  Result<GetResult> got;
  nowhere->GetAsync("a", plain_, got.Into());
  EXPECT_EQ(got.reason(), Reason::kBadRequest);
  Result<Timestamp> done[2];
  nowhere->CommitAsync(done[0].Into());
  EXPECT_EQ(done[0].reason(), Reason::kBadRequest);

  const auto writes = client_->Begin();
  EXPECT_TRUE(writes->SetSavepoint("s").ok());
  EXPECT_EQ(ReasonOf(writes->Put("a", "1", {.keyspace = "\xff"})), Reason::kBadRequest);
  EXPECT_FALSE(writes->RollBackTo("s").ok());
  writes->CommitAsync(done[1].Into());
  EXPECT_EQ(done[1].reason(), Reason::kBadRequest) << "it lacks a write";

  Result<OneShotResult> executed;
  client_->ExecuteAsync(OneShot().Then(TxnOperation::Get("a").In("\xff")), {}, executed.Into());
  EXPECT_EQ(executed.reason(), Reason::kBadRequest);
  EXPECT_EQ(streams(), 0u);

  const auto reads = client_->Begin();
  Result<GetResult> read[2];
  reads->GetAsync("a", {.keyspace = "\xff"}, read[0].Into());
  EXPECT_EQ(read[0].reason(), Reason::kBadRequest);
  EXPECT_TRUE(reads->SetSavepoint("\xff").ok()) << "that name stays here";
  reads->GetAsync("a", plain_, read[1].Into());
  EXPECT_NE(Accepted().batches.at(0).requests(1).set_savepoint().name(), "\xff");
  Stream().Respond(Answers(Stream().batches[0]));
  EXPECT_TRUE(read[1].answer().ok()) << "it goes on";
}

TEST_F(TransactionTest, WhatFollowsAFailedBeginSaysWhyItFailed) {
  const auto txn = client_->Begin();
  Result<GetResult> got;
  txn->GetAsync("a", plain_, got.Into());
  FakeTxnStream& stream = Accepted();
  stream.Respond(Failure(stream.batches[0].requests(0), Reason::kKeyspaceNotFound));
  stream.Respond(Failure(stream.batches[0].requests(1), Reason::kTxnNotFound));
  EXPECT_EQ(got.reason(), Reason::kKeyspaceNotFound);
}

TEST_F(TransactionTest, ASilentNodeIsAskedForASignOfLifeAndThenGivenUp) {
  const auto txn = client_->Begin();
  EXPECT_TRUE(txn->Put("a", "1").ok());
  Result<Timestamp> done;
  txn->CommitAsync(done.Into());
  FakeTxnStream& stream = Accepted();
  stream.Flush();
  world_.executor.Advance(milliseconds(600));
  ASSERT_EQ(stream.batches.size(), 2u);
  EXPECT_TRUE(stream.batches[1].requests().empty());
  stream.Flush();
  stream.Respond({});
  world_.executor.Advance(milliseconds(600));
  EXPECT_FALSE(done.done()) << "it lives, and is slow";
  world_.executor.Advance(seconds(3));
  EXPECT_EQ(done.reason(), Reason::kOutcomeUnknown);
  EXPECT_TRUE(stream.close_asked);
}

TEST_F(TransactionTest, ASilentNodeIsGivenUpThoughNoCallWaitsForLong) {
  const auto execute = [this] {
    client_->ExecuteAsync(OneShot().Then(TxnOperation::Get("a")), milliseconds(300),
                          [](const auto&) {});
  };
  execute();
  FakeTxnStream& silent = Accepted();
  for (int i = 0; i < 4; ++i) {
    silent.Flush();
    world_.executor.Advance(milliseconds(310));
    execute();
  }
  EXPECT_TRUE(silent.close_asked);
  ASSERT_GE(streams(), 2u);
  EXPECT_NE(world_.connector.txn_streams[1]->address, silent.address);
}

TEST_F(TransactionTest, NodesThatReplaceOthersBecomeKnown) {
  const auto answer_members = [this](std::vector<MemberAddress> members) {
    ASSERT_FALSE(world_.connector.member_questions.empty());
    for (auto& [address, done] : std::exchange(world_.connector.member_questions, {})) {
      done(members);
    }
  };
  const auto read = [this] {
    readers_.push_back(client_->Begin());
    readers_.back()->GetAsync("a", plain_, [](const auto&) {});
  };
  read();
  FakeTxnStream& stream = Accepted();
  stream.Flush();
  stream.Respond(Answers(stream.batches.at(0)));
  answer_members({{NodeId(1), "a:1"}, {NodeId(2), "b:1"}});
  world_.executor.Advance(seconds(60));
  read();
  stream.Respond(Answers(stream.batches.at(1)));
  answer_members({{NodeId(3), "c:1"}});
  for (int i = 0; i < 2 && Stream().address != "c:1"; ++i) {
    Stream().Break(Error(Reason::kUnreachable, "it is no more"));
    read();
  }
  EXPECT_EQ(Stream().address, "c:1");
}

TEST_F(TransactionTest, ALargeMessageMayTakeItsTimeOnTheWay) {
  const auto large = client_->Begin();
  const auto small = client_->Begin();
  EXPECT_TRUE(large->Put("a", std::string(8 << 20, 'x')).ok());
  FakeTxnStream& stream = Accepted();
  stream.Flush();
  ASSERT_EQ(Kinds(stream.batches.at(1)), "put") << "it travels alone";
  world_.executor.Advance(milliseconds(1300));
  EXPECT_FALSE(stream.close_asked);
  stream.Flush();
  stream.Flush();  // the question for a sign of life
  Result<GetResult> got;
  small->GetAsync("a", plain_, got.Into());
  world_.executor.Advance(milliseconds(300));
  EXPECT_FALSE(stream.close_asked) << "what came after it waits behind it";
  for (const v1::TransactRequest& batch : stream.batches) stream.Respond(Answers(batch));
  EXPECT_TRUE(got.answer().ok());
}

// Its transaction begins at once each time, and then the value is on its way.
TEST_F(TransactionTest, AnAnswerToSomethingSmallSaysNothingOfWhatIsLarge) {
  Duration waited[2] = {};
  for (Duration& one : waited) {
    const auto txn = client_->Begin();
    EXPECT_TRUE(txn->Put("a", std::string(8 << 20, 'x')).ok());
    FakeTxnStream& stream = Accepted();
    stream.Flush();
    stream.Respond(Answers(stream.batches.at(0)));
    for (; !stream.close_asked && one < seconds(20); one += milliseconds(100)) {
      world_.executor.Advance(milliseconds(100));
    }
  }
  EXPECT_GT(waited[1], waited[0] + milliseconds(500));
}

// A large value is on its way to the one, and the answer to any question behind it.
TEST_F(TransactionTest, ALargeAnswerIsWaitedForLongerFromTryToTry) {
  Duration waited[2] = {};
  std::size_t accepted = 0;
  for (Duration& one : waited) {
    const auto large = client_->Begin();
    const auto small = client_->Begin();
    large->GetAsync("large", plain_, [](const auto&) {});
    Result<GetResult> got;
    small->GetAsync("small", plain_, got.Into());
    for (; accepted < streams(); ++accepted) world_.connector.txn_streams[accepted]->Accept();
    FakeTxnStream& stream = Stream();
    stream.Flush();
    v1::TransactResponse answers = Answers(stream.batches.at(0));
    ASSERT_EQ(answers.responses_size(), 4);
    answers.mutable_responses()->DeleteSubrange(0, 2);
    stream.Respond(std::move(answers));
    EXPECT_TRUE(got.done());
    for (; !stream.close_asked && one < seconds(20); one += milliseconds(100)) {
      world_.executor.Advance(milliseconds(100));
    }
  }
  EXPECT_GT(waited[1], waited[0] * 3 / 2);
}

TEST_F(TransactionTest, ANodeThatWasGivenUpTooSoonIsWaitedForLonger) {
  const auto first = client_->Begin();
  Result<GetResult> got[2];
  first->GetAsync("a", plain_, got[0].Into());
  Accepted();
  world_.executor.Advance(milliseconds(1600));
  EXPECT_EQ(got[0].reason(), Reason::kUnreachable);
  const auto second = client_->Begin();
  second->GetAsync("a", plain_, got[1].Into());
  FakeTxnStream& stream = Accepted();
  world_.executor.Advance(milliseconds(1600));
  EXPECT_FALSE(got[1].done());
  stream.Respond(Answers(stream.batches[0]));
  EXPECT_TRUE(got[1].answer().ok());
}

TEST_F(TransactionTest, EveryCallEndsAtItsDeadline) {
  const auto stuck = client_->Begin();
  const auto asked = client_->Begin();
  EXPECT_TRUE(stuck->Put("a", "1").ok());
  Result<GetResult> got;
  asked->GetAsync("a", {.timeout = milliseconds(300)}, got.Into());
  FakeTxnStream& stream = Accepted();
  EXPECT_EQ(stream.batches.at(0).requests(1).timeout_ms(), 300u);
  Result<Timestamp> done;
  stuck->CommitAsync(done.Into());
  for (int i = 0; i < 12; ++i) {
    world_.executor.Advance(seconds(1));
    stream.Respond({});
  }
  EXPECT_EQ(got.reason(), Reason::kDeadlineExceeded);
  EXPECT_EQ(done.reason(), Reason::kDeadlineExceeded) << "it had not left";
}

TEST_F(TransactionTest, AtTheEndOfTheClientAllEnds) {
  const auto txn = client_->Begin();
  EXPECT_TRUE(txn->Put("a", "1").ok());
  Result<Timestamp> done;
  txn->CommitAsync(done.Into());
  Accepted();
  client_->Shutdown();
  EXPECT_EQ(done.reason(), Reason::kOutcomeUnknown);
  const auto late = client_->Begin();
  Result<GetResult> got;
  late->GetAsync("a", plain_, got.Into());
  EXPECT_EQ(got.reason(), Reason::kCancelled);
}

TEST_F(TransactionTest, BeyondTheBoundAsynchronousCallsAreRefused) {
  ClientOptions options;
  options.endpoints = {"a:1"};
  options.outstanding_max = 3;
  const auto client = world_.NewClient(options);
  const auto txn = client->Begin();
  Result<GetResult> got[3];
  for (auto& one : got) txn->GetAsync("a", plain_, one.Into());
  EXPECT_FALSE(got[1].done());
  EXPECT_EQ(got[2].reason(), Reason::kOverloaded);
  client->Shutdown();
}

}  // namespace
}  // namespace flotilla::client
