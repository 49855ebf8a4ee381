#include "client/internal/call/call_tracker.h"

#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>
#include <memory>
#include <utility>

namespace flotilla::client {
namespace {

// The write window is two.
class CallTrackerTest : public testing::Test {
 protected:
  static MonoTime At(int seconds) { return MonoTime(std::chrono::seconds(seconds)); }

  Call* AddWrite(int deadline = 100, std::uint64_t group = 1) {
    auto call = std::make_unique<Call>();
    call->is_write = true;
    call->deadline = At(deadline);
    call->group = GroupId(group);
    Call* added = call.get();
    calls.Add(std::move(call));
    return added;
  }

  SendQueue queue;
  std::uint64_t client_ids = 0;
  CallTracker calls{2, [this] { return ++client_ids; }, &queue};
};

TEST_F(CallTrackerTest, ARetryHasANewIdAndTheSameSequenceNumberAndGoesFirst) {
  Call* waiting = AddWrite();
  Call* retried = AddWrite();
  queue.unrouted().pop_back();
  ASSERT_TRUE(calls.AssignSequence(retried));
  const std::uint64_t old_id = retried->id;
  calls.RetryNow(retried);
  EXPECT_EQ(calls.Find(old_id), nullptr);
  EXPECT_EQ(retried->sequence, 1u);
  EXPECT_EQ(queue.unrouted(), (SendQueue::Ids{retried->id, waiting->id}));
}

TEST_F(CallTrackerTest, ABackOffQueuesTheCallWhenItIsOverUnlessTheCallHasEnded) {
  Call* ended = AddWrite();
  Call* retried = AddWrite();
  queue.unrouted().clear();
  calls.RetryAt(ended, At(1));
  calls.RetryAt(retried, At(2));
  calls.Remove(ended);
  EXPECT_EQ(calls.RetryDue(At(1)), At(2));
  EXPECT_TRUE(queue.unrouted().empty());
  EXPECT_EQ(calls.RetryDue(At(2)), MonoTime::max());
  EXPECT_EQ(queue.unrouted(), SendQueue::Ids{retried->id});
}

TEST_F(CallTrackerTest, CallsExpireByTheirDeadlines) {
  Call* early = AddWrite(5);
  AddWrite(50);
  EXPECT_EQ(calls.Expired(At(6)), std::vector{early});
  calls.Remove(early);
  EXPECT_GE(calls.NextDeadline(), At(50));
  EXPECT_EQ(calls.size(), 1u);
}

TEST_F(CallTrackerTest, AWriteBeyondItsGroupsWindowWaitsForTheOldest) {
  Call* first = AddWrite();
  Call* second = AddWrite();
  Call* third = AddWrite();
  EXPECT_TRUE(calls.AssignSequence(first));
  EXPECT_TRUE(calls.AssignSequence(second));
  EXPECT_FALSE(calls.AssignSequence(third));
  EXPECT_TRUE(calls.AssignSequence(AddWrite(100, /*group=*/2)));
  queue.unrouted().clear();
  calls.Remove(second);
  EXPECT_TRUE(queue.unrouted().empty());
  calls.Remove(first);
  EXPECT_EQ(queue.unrouted(), SendQueue::Ids{third->id});
}

TEST_F(CallTrackerTest, OnlyAWriteWithoutEffectMovesToANewSession) {
  calls.ObserveTimestamp(Timestamp(10));
  Call* refused = AddWrite();
  Call* in_doubt = AddWrite();
  ASSERT_TRUE(calls.AssignSequence(refused));
  ASSERT_TRUE(calls.AssignSequence(in_doubt));
  in_doubt->perhaps = true;
  calls.ObserveTimestamp(Timestamp(30));
  calls.ObserveTimestamp(Timestamp(20));
  EXPECT_FALSE(calls.Renumber(in_doubt));
  ASSERT_TRUE(calls.Renumber(refused));
  ASSERT_TRUE(calls.AssignSequence(refused));
  EXPECT_NE(refused->session->client_id, in_doubt->session->client_id);
  EXPECT_EQ(refused->session->since, Timestamp(30));
  EXPECT_EQ(in_doubt->session->since, Timestamp(10));
  EXPECT_EQ(in_doubt->sequence, 2u);
}

}  // namespace
}  // namespace flotilla::client
