#include "shard/routing/retry_queue.h"

#include <gtest/gtest.h>

#include "tests/shard/routing/routing_fakes.h"

namespace flotilla::routing_fakes {
namespace {

using std::chrono::milliseconds;

class RetryQueueTest : public Fixture {
 protected:
  // Parks the request, waits for the timeout, and returns why it failed.
  Reason ReasonAfterTimeout(std::vector<GatewayRequest> request) {
    responses->by_id.clear();
    queue_.Park(TicketsFor(std::move(request), &router));
    loop.RunFor(milliseconds(980));
    EXPECT_TRUE(responses->by_id.empty());
    loop.RunFor(milliseconds(20));
    return responses->ReasonFor(0);
  }

  std::string missing_;
  AdmissionControl admission_{100, 1 << 20};
  RetryQueue queue_{{.no_leader_timeout = milliseconds(1'000),
                     .misplaced_timeout = milliseconds(500),
                     .missing_quorum = [this](GroupId) { return missing_; }},
                    &loop,
                    &strand,
                    &admission_,
                    &router};
};

TEST_F(RetryQueueTest, TheTimerRoutesARequestOnceItsGroupHasALeader) {
  queue_.Park(TicketsFor({GetCall{}}));
  loop.RunFor(milliseconds(200));
  EXPECT_TRUE(router.routed.empty());
  router.state->has_leader = true;
  loop.RunFor(milliseconds(20));
  EXPECT_EQ(router.routed.size(), 1u);
  loop.RunFor(milliseconds(200));
  EXPECT_EQ(router.routed.size(), 1u);
}

TEST_F(RetryQueueTest, AnEventualReadNeedsOnlyALocalReplica) {
  queue_.Park(
      TicketsFor({GetCall{}, GetCall{.consistency = kv::Consistency::kEventual, .key = ""}}));
  queue_.Retry();
  EXPECT_TRUE(router.routed.empty());
  router.state->has_replica = true;
  queue_.Retry();
  ASSERT_EQ(router.routed.size(), 1u);
  EXPECT_EQ(router.routed[0].slot, 1u);
}

TEST_F(RetryQueueTest, ATimeoutNamesItsCause) {
  EXPECT_EQ(ReasonAfterTimeout(Numbered({GetCall{}})), Reason::kNoQuorum);
  router.state->exists = false;
  EXPECT_EQ(ReasonAfterTimeout(Numbered({GetCall{}})), Reason::kNotReady);
  router.state = {.has_replica = true, .exists = true};
  missing_ = "a stale read does not need the quorum";
  std::vector<GatewayRequest> stale = Numbered({GetCall{}});
  stale[0].read_by = ReadBy::kAnyReplica;
  EXPECT_EQ(ReasonAfterTimeout(std::move(stale)), Reason::kConsistencyUnavailable);
}

TEST_F(RetryQueueTest, AKnownLossOfQuorumFailsEarly) {
  missing_ = "nodes 2 and 3 are unreachable";
  queue_.Park(TicketsFor({GetCall{}}));
  loop.RunFor(milliseconds(80));
  EXPECT_TRUE(responses->by_id.empty());
  loop.RunFor(milliseconds(20));
  EXPECT_EQ(responses->ReasonFor(0), Reason::kNoQuorum);
  EXPECT_EQ(MessageOf(responses->by_id.at(0).status), missing_);
}

TEST_F(RetryQueueTest, ARequestThatStaysMisplacedFailsDespiteALeader) {
  router.state->has_leader = true;
  std::vector<Ticket> tickets = TicketsFor({GetCall{}});
  tickets[0].misplaced_since = loop.Now() - milliseconds(500);
  queue_.Park(std::move(tickets));
  queue_.Retry();
  EXPECT_EQ(responses->ReasonFor(0), Reason::kNotReady);
}

TEST_F(RetryQueueTest, ASubmitterThatReroutesLearnsThatTheGroupIsGone) {
  router.state->exists = false;
  queue_.Park(TicketsFor(Numbered({GetCall{}}), nullptr));
  queue_.Retry();
  EXPECT_EQ(responses->ReasonFor(0), Reason::kWrongShard);
}

TEST_F(RetryQueueTest, ANodeThatHasLeftRoutesNothing) {
  router.state->has_leader = true;
  admission_.SetLeft(true);
  queue_.Park(TicketsFor({GetCall{}}));
  queue_.Retry();
  EXPECT_EQ(responses->ReasonFor(0), Reason::kNodeStopping);
}

TEST_F(RetryQueueTest, DropsRequestsThatWereAnsweredOrTakenOver) {
  const std::vector<Ticket> tickets = TicketsFor({GetCall{}, GetCall{}});
  queue_.Park({tickets[0]});
  router.state = std::nullopt;
  queue_.Retry();
  queue_.Park({tickets[1]});
  tickets[1].batch->Finish(1);
  router.state = {.has_leader = true, .exists = true};
  queue_.Retry();
  EXPECT_TRUE(router.routed.empty());
  EXPECT_EQ(tickets[0].batch.use_count(), 2);
}

}  // namespace
}  // namespace flotilla::routing_fakes
