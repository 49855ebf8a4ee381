#include "raft/mailbox.h"

#include <gtest/gtest.h>

#include <chrono>
#include <memory>
#include <utility>
#include <vector>

#include "tests/sim/world/sim_process.h"

namespace flotilla::raft {
namespace {

class MailboxTest : public testing::Test, private Mailbox::Handler {
 protected:
  void TearDown() override { process.Stop(); }
  void Settle() { loop.RunFor(std::chrono::seconds(1)); }

  sim::EventLoop loop;
  sim::SimProcess process{&loop, 1};
  Mailbox mailbox{&process, this};
  std::vector<Mailbox::Batch> batches;

 private:
  void HandleBatch(Mailbox::Batch batch) override {
    EXPECT_TRUE(mailbox.OnStrand());
    for (Closure& closure : std::exchange(batch.closures, {})) closure();
    batches.push_back(std::move(batch));
  }
};

TEST_F(MailboxTest, InputThatArrivesBeforeARunFormsOneBatch) {
  mailbox.AddTick();
  mailbox.AddTick();
  mailbox.AddMessages(std::vector<Message>(2));
  mailbox.AddMessages(std::vector<Message>(1));
  mailbox.AddApplied(Index(9));
  mailbox.AddApplied(Index(4));
  mailbox.AddCompletion(5, absl::OkStatus());
  mailbox.AddReturned();
  Settle();
  ASSERT_EQ(batches.size(), 1u);
  EXPECT_EQ(batches[0].ticks, 2);
  EXPECT_EQ(batches[0].messages.size(), 3u);
  EXPECT_EQ(batches[0].applied, Index(9));
  EXPECT_EQ(batches[0].completions.at(0).first, 5u);
  EXPECT_TRUE(batches[0].returned);
}

TEST_F(MailboxTest, InputDuringABatchIsNeverLost) {
  int left = 20;  // more batches than one run handles
  Closure again = [&] {
    if (--left > 0) mailbox.Post([&] { again(); });
  };
  mailbox.Post([&] { again(); });
  Settle();
  EXPECT_EQ(left, 0);
  EXPECT_EQ(batches.size(), 20u);
}

TEST_F(MailboxTest, StopRunsItsClosureOnceAndDropsLaterInput) {
  int stops = 0;
  mailbox.Stop([&] { ++stops; });
  Settle();
  mailbox.Stop([&] { ++stops; });
  mailbox.AddTick();
  Settle();
  EXPECT_EQ(stops, 1);
  EXPECT_EQ(batches.size(), 1u);
}

TEST_F(MailboxTest, InputQueuedDuringTheLastBatchDoesNotKeepItsHold) {
  mailbox.Post([&] { mailbox.Post([hold = mailbox.Hold()] { ADD_FAILURE(); }); });
  mailbox.Stop([] {});
  Settle();
  EXPECT_EQ(mailbox.Hold(), nullptr);
}

TEST_F(MailboxTest, ReleaseIsReportedAfterTheStopAndTheLastHold) {
  bool released = false;
  std::shared_ptr<void> hold = mailbox.NotifyWhenReleased([&] { released = true; });
  mailbox.Stop([] {});
  Settle();
  EXPECT_FALSE(released);
  hold.reset();
  Settle();
  EXPECT_TRUE(released);
}

TEST_F(MailboxTest, AReleaseInThePastIsReportedToo) {
  mailbox.Stop([] {});
  Settle();
  bool released = false;
  EXPECT_EQ(mailbox.NotifyWhenReleased([&] { released = true; }), nullptr);
  Settle();
  EXPECT_TRUE(released);
}

TEST_F(MailboxTest, AbandonReturnsTheWaitingInput) {
  mailbox.Post([] { ADD_FAILURE(); });
  EXPECT_EQ(mailbox.Abandon().closures.size(), 1u);
  Settle();
  EXPECT_TRUE(batches.empty());
}

}  // namespace
}  // namespace flotilla::raft
