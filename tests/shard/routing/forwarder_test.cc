// Both ends of forwarding: forwarder.h and forward_receiver.h.
#include "shard/routing/forwarder.h"

#include <gtest/gtest.h>

#include "shard/request/answers.h"
#include "shard/routing/forward_receiver.h"
#include "shard/wire/forward_codec.h"
#include "tests/shard/routing/routing_fakes.h"

namespace flotilla::routing_fakes {
namespace {

class ForwarderTest : public Fixture {
 protected:
  static constexpr std::uint64_t kFirstId = 70;

  ForwarderTest() {
    leaders_.SetPeers({kNode2, kNode3});
    router.state->has_leader = true;
  }
  ~ForwarderTest() override { calls.Stop(); }

  void Respond(std::uint64_t request, Status status, GatewayResult result = {},
               std::uint64_t message = kFirstId) {
    std::vector<GatewayAnswer> answers(1);
    answers[0].id = request;
    answers[0].status = std::move(status);
    answers[0].result = std::move(result);
    Receive(raft::PeerMethod::kForwardAnswers, message, EncodeForwardedAnswers(answers));
  }

  // The slots of the requests that were parked for another attempt.
  std::vector<std::uint32_t> Retried() {
    retries_.Retry();
    std::vector<std::uint32_t> slots;
    for (const Ticket& ticket : router.routed) slots.push_back(ticket.slot);
    return slots;
  }

  AdmissionControl admission_{100, 1 << 20};
  LeaderCache leaders_{&calls, &directory, [] {}};
  RetryQueue retries_{{}, &loop, &strand, &admission_, &router};
  Forwarder forwarder_{kFirstId, &loop, &strand, &calls, &leaders_, &retries_};
};

TEST_F(ForwarderTest, MatchesResponsesAndIgnoresStrayOnes) {
  forwarder_.Forward(kGroup, kNode2, TicketsFor({GetCall{}, GetCall{}}));
  ASSERT_EQ(transport.sent.size(), 1u);
  EXPECT_EQ(transport.sent[0].to, kNode2);
  EXPECT_EQ(transport.sent[0].call.id, kFirstId);
  Respond(0, absl::OkStatus(), kv::GetResult{}, kFirstId + 1);
  Respond(5, absl::OkStatus(), kv::GetResult{});
  Receive(raft::PeerMethod::kForwardAnswers, kFirstId, "malformed");
  EXPECT_TRUE(responses->by_id.empty());
  Respond(1, absl::OkStatus(), kv::GetResult{.found = true, .value = "first"});
  Respond(1, absl::OkStatus(), kv::GetResult{.found = true, .value = "duplicate"});
  ASSERT_EQ(responses->by_id.size(), 1u);
  EXPECT_EQ(std::get<kv::GetResult>(responses->by_id.at(1).result).value, "first");
}

TEST_F(ForwarderTest, AResultOfAnotherKindIsAnError) {
  forwarder_.Forward(kGroup, kNode2, TicketsFor({GetCall{}, PutBy(ClientId())}));
  Respond(0, absl::OkStatus(), kv::ScanPage{});
  Respond(1, absl::OkStatus(), kv::ScanPage{});
  EXPECT_EQ(responses->ReasonFor(0), Reason::kInternal);
  EXPECT_EQ(responses->ReasonFor(1), Reason::kOutcomeUnknown);
}

TEST_F(ForwarderTest, NotLeaderUpdatesTheCacheAndRetriesAnyWrite) {
  forwarder_.Forward(kGroup, kNode2, TicketsFor({PutBy(ClientId())}));
  Respond(0, NotLeaderError(kGroup, kNode3));
  EXPECT_EQ(leaders_.Find(kGroup), kNode3);
  ASSERT_EQ(Retried(), std::vector<std::uint32_t>{0});
  EXPECT_FALSE(router.routed[0].batch->LostWrite(0));
}

TEST_F(ForwarderTest, ALostConnectionRetriesOnlyIdempotentRequests) {
  forwarder_.Forward(kGroup, kNode2,
                     TicketsFor({GetCall{}, PutBy(ClientId()), PutBy(ClientId(5))}));
  forwarder_.OnUnreachable(kNode3);
  EXPECT_TRUE(Retried().empty());
  forwarder_.OnUnreachable(kNode2);
  ASSERT_EQ(Retried(), (std::vector<std::uint32_t>{0, 2}));
  EXPECT_EQ(responses->ReasonFor(1), Reason::kOutcomeUnknown);
  EXPECT_TRUE(router.routed[1].batch->LostWrite(2));
}

TEST_F(ForwarderTest, ANewLeaderGetsIdempotentRequestsAndTheOthersKeepWaiting) {
  forwarder_.Forward(kGroup, kNode2, TicketsFor({GetCall{}, PutBy(ClientId())}));
  forwarder_.OnNewLeader(kGroup, kNode2);
  forwarder_.OnNewLeader(kSecondGroup, kNode3);
  EXPECT_TRUE(Retried().empty());
  forwarder_.OnNewLeader(kGroup, kNode3);
  EXPECT_EQ(Retried(), std::vector<std::uint32_t>{0});
  EXPECT_TRUE(responses->by_id.empty());
  Respond(1, absl::OkStatus(), kv::WriteResult{});
  EXPECT_TRUE(responses->by_id.at(1).status.ok());
}

TEST_F(ForwarderTest, AWriteFailsOnlyIfItsDeposedLeaderIsSilent) {
  forwarder_.Forward(kGroup, kNode2, TicketsFor({PutBy(ClientId())}));
  forwarder_.OnNewLeader(kGroup, NodeId());
  forwarder_.OnNewLeader(kGroup, kNode3);
  ASSERT_EQ(transport.sent.size(), 2u);
  raft::Call response = transport.sent[1].call;
  response.answer = true;
  calls.OnCall(kNode2, response);
  loop.RunFor(std::chrono::seconds(1));
  EXPECT_TRUE(responses->by_id.empty());
  forwarder_.OnNewLeader(kGroup, kNode3);
  loop.RunFor(std::chrono::seconds(1));
  EXPECT_EQ(responses->ReasonFor(0), Reason::kOutcomeUnknown);
}

TEST_F(ForwarderTest, NeitherKeepsNorSendsExpiredRequests) {
  const std::vector<Ticket> tickets = TicketsFor({GetCall{}});
  forwarder_.Forward(kGroup, kNode2, tickets);
  forwarder_.DropAnswered();
  EXPECT_EQ(tickets[0].batch.use_count(), 2);
  tickets[0].batch->Expire(MonoTime::max());
  forwarder_.DropAnswered();
  EXPECT_EQ(tickets[0].batch.use_count(), 1);
  forwarder_.Forward(kGroup, kNode2, tickets);
  EXPECT_EQ(transport.sent.size(), 1u);
}

class ForwardReceiverTest : public Fixture {
 protected:
  ForwardReceiverTest() {
    ReceiveForwardedRequests(
        &calls, &loop,
        [this](GroupId group, OracleAsker, std::vector<GatewayRequest> requests,
               std::shared_ptr<AnswerSink> sink) {
          EXPECT_EQ(group, kGroup);
          received_ += requests.size();
          sink_ = std::move(sink);
        },
        [this](std::size_t, MonoTime, auto done) { waiting_.push_back(std::move(done)); });
  }

  void Deliver(std::vector<GatewayCall> one_each) {
    responses = std::make_shared<Responses>();  // Each message numbers its requests from 0.
    Receive(raft::PeerMethod::kForwardRequests, 9,
            EncodeForwardedRequests(kGroup, TicketsFor(std::move(one_each)), loop.Now()));
  }

  std::size_t received_ = 0;
  std::vector<UniqueFunction<void(MemoryGrant)>> waiting_;
  std::shared_ptr<AnswerSink> sink_;
};

TEST_F(ForwardReceiverTest, DropsAMessageWithAnInvalidCommand) {
  Deliver({GetCall{}, WriteCall{.command = Bytes(std::string("no command"))}});
  EXPECT_EQ(received_, 0u);
  Deliver({GetCall{}, PutBy(ClientId())});
  EXPECT_EQ(received_, 2u);
}

TEST_F(ForwardReceiverTest, ALargeReadWaitsAloneAndKeepsItsMemoryUntilItIsSent) {
  const GatewayRequest small{.id = 0, .deadline = loop.Now(), .call = GetCall{}};
  const GatewayRequest large{
      .id = 1, .deadline = loop.Now(), .call = GetCall{}, .expects_large = true};
  Receive(raft::PeerMethod::kForwardRequests, 9,
          EncodeForwardedRequests({kGroup, {small, large}}, loop.Now()));
  EXPECT_EQ(received_, 1u);
  const auto grant = std::make_shared<int>();
  waiting_.at(0)(grant);
  EXPECT_EQ(received_, 2u);
  sink_->OnAnswers(std::vector<GatewayAnswer>(1));
  EXPECT_EQ(grant.use_count(), 2);
  transport.sent.clear();
  EXPECT_EQ(grant.use_count(), 1);
}

TEST_F(ForwardReceiverTest, LargeResponsesTravelInSeparateMessages) {
  Deliver({GetCall{}, GetCall{}});
  std::vector<GatewayAnswer> answers(2);
  for (GatewayAnswer& answer : answers) {
    answer.result = kv::GetResult{.found = true, .value = std::string(3 << 20, 'v')};
  }
  sink_->OnAnswers(std::move(answers));
  ASSERT_EQ(transport.sent.size(), 2u);
  EXPECT_EQ(transport.sent[1].to, kNode2);
  EXPECT_EQ(transport.sent[1].call.id, 9u);
}

}  // namespace
}  // namespace flotilla::routing_fakes
