// Client::Transact, over a network of threads whose nodes follow a script.
#include <gtest/gtest.h>

#include <atomic>
#include <deque>
#include <future>
#include <mutex>
#include <thread>

#include "base/real_executor.h"
#include "client/client.h"
#include "client/errors.h"
#include "client/internal/dispatch/dispatcher.h"
#include "flotilla/v1/transactions.pb.h"

namespace flotilla::client {
namespace {

// How a node answers commits, and rollbacks that ask something, in turn; the last goes on. kNone:
// success. kUnreachable: it breaks the stream instead.
class Script {
 public:
  void Set(std::deque<Reason> commits) {
    std::lock_guard lock(mutex_);
    commits_ = std::move(commits);
    asked_ = 0;
  }
  Reason Next() {
    std::lock_guard lock(mutex_);
    ++asked_;
    const Reason next = commits_.front();
    if (commits_.size() > 1) commits_.pop_front();
    return next;
  }
  int asked() const {
    std::lock_guard lock(mutex_);
    return asked_;
  }

 private:
  mutable std::mutex mutex_;
  std::deque<Reason> commits_{Reason::kNone};
  int asked_ = 0;
};

class ScriptedStream final : public TxnStream, public std::enable_shared_from_this<ScriptedStream> {
 public:
  ScriptedStream(Executor* executor, Script* script, std::shared_ptr<TxnStreamObserver> observer)
      : strand_(executor->NewStrand("stream")), script_(script), observer_(std::move(observer)) {}

  void Start() {
    strand_->Post([self = shared_from_this()] { self->observer_->OnConnected(Timestamp(1)); });
  }
  void Send(const v1::TransactRequest& batch) override {
    strand_->Post([self = shared_from_this(), batch] { self->Serve(batch); });
  }
  void Close() override {
    strand_->Post([self = shared_from_this()] { self->End(); });
  }

 private:
  void Serve(const v1::TransactRequest& batch) {
    if (observer_ == nullptr) return;
    observer_->OnSent();
    v1::TransactResponse out;
    for (const v1::TxnRequest& one : batch.requests()) {
      v1::TxnResponse& response = *out.add_responses();
      response.set_id(one.id());
      if (one.has_begin()) {
        response.mutable_begun();
      } else if (one.has_get()) {
        response.mutable_get();
      } else if (!one.has_commit() && !one.has_execute() && !one.roll_back().confirm()) {
        response.mutable_done();
      } else if (const Reason reason = script_->Next(); reason == Reason::kUnreachable) {
        End();
        return;
      } else if (reason == Reason::kNone && one.has_execute()) {
        response.mutable_executed()->set_succeeded(true);
        response.mutable_executed()->set_timestamp(9);
        for (const v1::ExecuteOperation& operation : one.execute().success()) {
          if (operation.has_get()) response.mutable_executed()->add_results()->set_found(true);
        }
      } else if (reason == Reason::kNone && one.has_roll_back()) {
        response.mutable_done();
      } else if (reason == Reason::kNone) {
        response.mutable_committed()->set_timestamp(9);
      } else {
        ToWire(Error(reason, "as the script says"), response.mutable_error());
      }
    }
    observer_->OnResponses(out);
  }
  void End() {
    if (const auto observer = std::move(observer_)) {
      observer->OnClosed(Error(Reason::kUnreachable, "gone"));
    }
  }

  const std::unique_ptr<Strand> strand_;
  Script* const script_;
  std::shared_ptr<TxnStreamObserver> observer_;
};

class ScriptedConnector final : public Connector {
 public:
  ScriptedConnector(Executor* executor, Script* script) : executor_(executor), script_(script) {}
  std::shared_ptr<Connection> Connect(const std::string&,
                                      std::shared_ptr<ConnectionObserver>) override {
    return nullptr;
  }
  void ListMembers(const std::string&, Duration, MembersCallback) override {}
  std::shared_ptr<TxnStream> ConnectTxns(const std::string&,
                                         std::shared_ptr<TxnStreamObserver> observer) override {
    auto stream = std::make_shared<ScriptedStream>(executor_, script_, std::move(observer));
    stream->Start();
    return stream;
  }

 private:
  Executor* const executor_;
  Script* const script_;
};

class TransactTest : public ::testing::Test {
 protected:
  TransactTest() : connector_(&executor_, &script_) { Connect(std::chrono::milliseconds(5)); }
  void Connect(Duration backoff_max) {
    if (client_ != nullptr) client_->Shutdown();
    ClientOptions options;
    options.endpoints = {"a:1", "b:1"};
    options.timeout = std::chrono::seconds(20);
    options.backoff_min = backoff_max / 5;
    options.backoff_max = backoff_max;
    client_ = std::make_unique<Client>(
        options,
        ClientWorld{.executor = &executor_, .clock = &clock_, .connector = &connector_, .seed = 1});
  }
  ~TransactTest() override {
    client_->Shutdown();
    executor_.Stop();
    client_.reset();
  }

  StatusOr<Timestamp> Run(const TransactOptions& options = {}) {
    return client_->Transact(options, [this](Transaction& txn) -> Status {
      ++runs_;
      RETURN_IF_ERROR(txn.Get("a").status());
      return txn.Put("a", "1");
    });
  }

  // The same without a thread that waits; ends with the answer.
  std::future<StatusOr<Timestamp>> Begin() {
    auto answer = std::make_shared<std::promise<StatusOr<Timestamp>>>();
    client_->TransactAsync(
        {},
        [this](Transaction& txn, UniqueFunction<void(Status)> done) {
          ++runs_;
          txn.GetAsync("a", {},
                       [&txn, done = std::move(done)](const StatusOr<GetResult>& got) mutable {
                         done(got.ok() ? txn.Put("a", "1") : got.status());
                       });
        },
        [answer](StatusOr<Timestamp> end) { answer->set_value(std::move(end)); });
    return answer->get_future();
  }

  RealClock clock_;
  RealExecutor executor_{2};
  Script script_;
  ScriptedConnector connector_;
  std::unique_ptr<Client> client_;
  std::atomic<int> runs_ = 0;
};

TEST_F(TransactTest, ConflictsAreRunAgain) {
  script_.Set({Reason::kTxnConflict, Reason::kTxnAborted, Reason::kNodeStopping, Reason::kNone});
  const StatusOr<Timestamp> end = Run();
  ASSERT_TRUE(end.ok()) << MessageOf(end.status());
  EXPECT_EQ(*end, Timestamp(9));
  EXPECT_EQ(runs_, 4);
}

TEST_F(TransactTest, AnUnknownOutcomeIsNeverRunAgain) {
  script_.Set({Reason::kOutcomeUnknown, Reason::kNone});
  EXPECT_EQ(ReasonOf(Run().status()), Reason::kOutcomeUnknown);
  EXPECT_EQ(runs_, 1);
}

TEST_F(TransactTest, NorIsACommitWhoseStreamBroke) {
  script_.Set({Reason::kUnreachable, Reason::kNone});
  EXPECT_EQ(ReasonOf(Run().status()), Reason::kOutcomeUnknown);
  EXPECT_EQ(runs_, 1);
  EXPECT_EQ(script_.asked(), 1);
}

TEST_F(TransactTest, WithoutWritesABrokenStreamIsNoDoubt) {
  script_.Set({Reason::kUnreachable, Reason::kNone});
  int runs = 0;
  const StatusOr<Timestamp> end = client_->Transact({}, [&runs](Transaction& txn) {
    ++runs;
    return txn.Get("a").status();
  });
  EXPECT_TRUE(end.ok());
  EXPECT_EQ(runs, 2);
}

TEST_F(TransactTest, AnErrorOfTheCallersOwnRollsBack) {
  const StatusOr<Timestamp> end = client_->Transact({}, [](Transaction& txn) -> Status {
    RETURN_IF_ERROR(txn.Put("a", "1"));
    return absl::FailedPreconditionError("not enough money");
  });
  EXPECT_EQ(MessageOf(end.status()), "not enough money");
  EXPECT_EQ(script_.asked(), 0) << "without a lock it reads only what was committed";
}

// What it is about may never have been committed.
TEST_F(TransactTest, NorIsItTheAnswerBeforeWhatWasReadIsCertain) {
  script_.Set({Reason::kTxnConflict, Reason::kNone});
  const StatusOr<Timestamp> end = client_->Transact({}, [this](Transaction& txn) -> Status {
    RETURN_IF_ERROR(txn.Get("a", {.lock = TxnLock()}).status());
    const int asked = script_.asked();
    txn.RollBack();
    // At once: its locks are in the way of whatever comes next here.
    while (script_.asked() == asked) std::this_thread::yield();
    return absl::FailedPreconditionError(++runs_ == 1 ? "not enough money" : "no money");
  });
  EXPECT_EQ(MessageOf(end.status()), "no money");
  EXPECT_EQ(script_.asked(), 2);
}

TEST_F(TransactTest, WithoutTimeForABackOffTheLastErrorIsTheAnswer) {
  Connect(std::chrono::hours(10));
  script_.Set({Reason::kTxnConflict});
  EXPECT_EQ(ReasonOf(Run().status()), Reason::kTxnConflict);
  EXPECT_EQ(runs_, 1);
}

TEST_F(TransactTest, AnAttemptThatTheDeadlineCutsShortSaysLessThanTheOneBefore) {
  script_.Set({Reason::kTxnConflict, Reason::kNone});
  const TransactOptions options{.timeout = std::chrono::seconds(1)};
  const StatusOr<Timestamp> end = client_->Transact(options, [this](Transaction& txn) -> Status {
    RETURN_IF_ERROR(txn.Put("a", "1"));
    if (++runs_ == 2) std::this_thread::sleep_for(std::chrono::milliseconds(1'100));
    return txn.Get("a").status();
  });
  EXPECT_EQ(ReasonOf(end.status()), Reason::kTxnConflict) << MessageOf(end.status());
  EXPECT_EQ(runs_, 2);
}

TEST_F(TransactTest, WhatIsRefusedForGoodIsNotRunAgain) {
  script_.Set({Reason::kBatchTooLarge, Reason::kNone});
  EXPECT_EQ(ReasonOf(Run().status()), Reason::kBatchTooLarge);
  EXPECT_EQ(runs_, 1);
}

TEST_F(TransactTest, WithoutAThreadThatWaitsConflictsAreRunAgain) {
  script_.Set({Reason::kTxnConflict, Reason::kNodeStopping, Reason::kNone});
  const StatusOr<Timestamp> end = Begin().get();
  ASSERT_TRUE(end.ok()) << MessageOf(end.status());
  EXPECT_EQ(*end, Timestamp(9));
  EXPECT_EQ(runs_, 3);
  script_.Set({Reason::kOutcomeUnknown, Reason::kNone});
  EXPECT_EQ(ReasonOf(Begin().get().status()), Reason::kOutcomeUnknown);
  EXPECT_EQ(runs_, 4);
}

TEST_F(TransactTest, AShutdownEndsWhatWaitsToBeRunAgain) {
  Connect(std::chrono::seconds(15));
  script_.Set({Reason::kTxnConflict});
  std::future<StatusOr<Timestamp>> end = Begin();
  while (script_.asked() == 0) std::this_thread::yield();
  client_->Shutdown();
  ASSERT_EQ(end.wait_for(std::chrono::seconds(0)), std::future_status::ready);
  EXPECT_FALSE(end.get().ok());
}

TEST_F(TransactTest, OneRequestIsRunAgainUnlessItMayHaveHappened) {
  const OneShot reads = OneShot().If("a", Condition::Exists()).Then(TxnOperation::Get("a"));
  const OneShot writes = OneShot(reads).Else(TxnOperation::Put("a", "1"));
  script_.Set({Reason::kNodeStopping, Reason::kUnreachable, Reason::kNone});
  const StatusOr<OneShotResult> read = client_->Execute(reads);
  ASSERT_TRUE(read.ok()) << MessageOf(read.status());
  EXPECT_TRUE(read->succeeded);
  EXPECT_EQ(read->timestamp, Timestamp(9));
  EXPECT_EQ(read->results.size(), 1u);
  EXPECT_EQ(script_.asked(), 3);
  script_.Set({Reason::kNodeStopping, Reason::kUnreachable, Reason::kNone});
  EXPECT_EQ(ReasonOf(client_->Execute(writes).status()), Reason::kOutcomeUnknown);
  EXPECT_EQ(script_.asked(), 2);
}

TEST_F(TransactTest, ASessionHasSeenWhatItsTransactionsDid) {
  const std::string before = client_->SessionToken();
  const OneShot write = OneShot().Then(TxnOperation::Put("a", "1"));
  ASSERT_TRUE(client_->Execute(write).ok());
  const std::string after = client_->SessionToken();
  EXPECT_NE(after, before);
  ASSERT_TRUE(Run().ok());
  EXPECT_EQ(client_->SessionToken(), after);
}

}  // namespace
}  // namespace flotilla::client
