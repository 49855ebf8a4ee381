// The holders of tickets destroy none under their mutex. A violation deadlocks these tests.
#include <gtest/gtest.h>

#include <functional>
#include <memory>
#include <utility>

#include "kv/format/key_codec.h"
#include "shard/api/one_answer.h"
#include "shard/locking/group_locks.h"
#include "shard/replica/async/held_answers.h"
#include "shard/routing/forwarder.h"
#include "tests/shard/routing/routing_fakes.h"

namespace flotilla::routing_fakes {
namespace {

class TicketRelease : public Fixture {
 protected:
  static constexpr kv::TxnId kLockHolder{5};

  // The only ticket of a put, whose sink calls `reenter` when it is destroyed.
  Ticket TicketThatCalls(std::function<void()> reenter) {
    const std::shared_ptr<void> guard(nullptr, [this, reenter](void*) {
      reenter();
      reentered_ = true;
    });
    auto batch = std::make_shared<PendingBatch>(
        Numbered({PutBy(ClientId())}), std::make_shared<OneAnswer>([guard](GatewayAnswer) {}));
    batch_ = batch;
    return {.batch = std::move(batch)};
  }

  void Expire() {
    ASSERT_FALSE(reentered_);
    batch_.lock()->Expire(MonoTime::max());
  }

  void QueueBehindALock(GroupLocks& locks) {
    locks.Open();
    locks.Acquire({.owner = {.txn = kLockHolder}},
                  {{.start = kv::EncodeKey(kv::kDefaultKeyspace, "k")}}, loop.Now(),
                  TicketsFor({GetCall{}}).front(), {});
    const Ticket put = TicketThatCalls([&locks] { locks.Holders(); });
    ASSERT_EQ(locks.Pass(put, loop.Now()).answer, LockTable::Answer::kWaits);
  }

  std::weak_ptr<PendingBatch> batch_;
  bool reentered_ = false;
};

TEST_F(TicketRelease, OfAForwardedRequestThatHasExpired) {
  AdmissionControl admission(100, 1 << 20);
  LeaderCache leaders(&calls, &directory, [] {});
  RetryQueue retries({}, &loop, &strand, &admission, &router);
  Forwarder forwarder(1, &loop, &strand, &calls, &leaders, &retries);
  const auto forward = [&] { forwarder.Forward(kGroup, kNode2, TicketsFor({GetCall{}})); };
  forwarder.Forward(kGroup, kNode2, {TicketThatCalls(forward)});
  Expire();
  forwarder.DropAnswered();
  EXPECT_EQ(transport.sent.size(), 2U);
}

TEST_F(TicketRelease, OfALockWaiterThatHasExpired) {
  GroupLocks locks;
  QueueBehindALock(locks);
  Expire();
  locks.Tidy("", "");
  EXPECT_TRUE(reentered_);
}

TEST_F(TicketRelease, OfAGrantedWriteWhenTheLeaderStepsDown) {
  GroupLocks locks;
  QueueBehindALock(locks);
  EXPECT_EQ(locks.Release(kLockHolder).go_on.size(), 1U);
  Expire();
  locks.Close();
  EXPECT_TRUE(reentered_);
}

TEST_F(TicketRelease, OfAHeldResponseThatHasExpired) {
  HeldAnswers held;
  held.Hold(raft::Index(1), TicketThatCalls([&held] { held.TakeAll(); }), {});
  Expire();
  AnswerCollector answers;
  held.Release(raft::Index(1), answers);
  EXPECT_TRUE(reentered_);
}

}  // namespace
}  // namespace flotilla::routing_fakes
