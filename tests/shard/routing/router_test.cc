// What the gateway of a node takes in, and what it says to other nodes.

#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "shard/routing/request_router.h"
#include "shard/wire/forward_codec.h"
#include "tests/raft/idle_group.h"
#include "tests/shard/virtual_time.h"

namespace flotilla {
namespace {

constexpr NodeId kOther{2};

class Wire final : public raft::IdleTransport {
 public:
  void Send(std::vector<raft::PeerMessage> messages) override {
    for (raft::PeerMessage& one : messages) sent.push_back(std::get<raft::Call>(one.payload));
  }
  std::vector<raft::Call> sent;
};

class NoOracle final : public TimestampSource {
 public:
  void Take(std::uint64_t, MonoTime, UniqueFunction<void(StatusOr<Timestamp>)> done) override {
    done(Error(Reason::kNoQuorum, "nobody there"));
  }
};

class Reasons final : public AnswerSink {
 public:
  void OnAnswers(std::vector<GatewayAnswer> answers) override {
    for (const GatewayAnswer& answer : answers) all.push_back(ReasonOf(answer.status));
  }
  std::vector<Reason> all;
};

// A node by itself, which knows of no shard: what nobody is known to lead waits.
struct LoneRouter {
  explicit LoneRouter(const RequestRouter::Options& options = {})
      : router(
            options, &loop, &strand, &calls, &directory, &replicas,
            [](MonoTime, const UniqueFunction<void(Status)>&) {}, &oracle) {}
  ~LoneRouter() { router.Stop(); }

  // So many of the same.
  std::shared_ptr<Reasons> Submit(std::size_t count, const GatewayCall& call) {
    std::vector<GatewayRequest> requests(count);
    for (GatewayRequest& request : requests) {
      request.deadline = loop.Now() + std::chrono::seconds(1);
      request.call = call;
    }
    auto reasons = std::make_shared<Reasons>();
    router.Submit(std::move(requests), reasons);
    return reasons;
  }

  Loop loop;
  LoopStrand strand{&loop};
  Wire wire;
  raft::PeerCalls calls{&wire, &loop, &strand};
  Directory directory{{.on_change = [] {}, .on_damage = [](const Status&) {}}};
  NoOracle oracle;
  ReplicaRegistry replicas;
  RequestRouter router;
};

AggregateCall CountOf(std::size_t bytes) {
  AggregateCall call;
  call.request.filter = kv::ValueFilter::kContains;
  call.request.filter_value = std::string(bytes, 'x');
  return call;
}

TEST(Router, WhatReadsNameHasToHaveRoom) {
  const std::string text(10'000, 'x');
  ScanCall scan;
  scan.request.end = text;
  HistoryCall history;
  history.request.key = text;
  for (const GatewayCall& call :
       {GatewayCall(CountOf(text.size())), GatewayCall(scan), GatewayCall(history),
        GatewayCall(GetCall{.key = text}), GatewayCall(BatchGetCall{.keys = {text}})}) {
    LoneRouter node({.admitted_bytes_max = 35'000});
    const std::shared_ptr<Reasons> reasons = node.Submit(5, call);
    EXPECT_EQ(reasons->all, std::vector<Reason>(2, Reason::kOverloaded)) << call.index();
  }
}

TEST(Router, LargeReadsDoNotTravelTogether) {
  LoneRouter node;
  node.router.SetPeers({kOther});
  node.router.NoteLeader(kFirstDataGroup, kOther);
  node.Submit(3, CountOf(3 << 20));
  EXPECT_EQ(node.wire.sent.size(), 3u);
}

TEST(Router, RequestsInTheFormatOfAnotherVersionAreRefused) {
  LoneRouter node;
  std::string body("\1\2\3", 3);  // of group 2, three requests
  body += "that are written otherwise";
  node.calls.OnCall(kOther,
                    {.id = 9,
                     .method = static_cast<std::uint32_t>(raft::PeerMethod::kForwardRequests),
                     .body = Bytes(body)});
  ASSERT_EQ(node.wire.sent.size(), 1u);
  EXPECT_EQ(node.wire.sent[0].id, 9u);
  const auto answers = DecodeForwardedAnswers(node.wire.sent[0].body.view());
  ASSERT_TRUE(answers.ok()) << answers.status();
  ASSERT_EQ(answers->size(), 3u);
  for (std::size_t i = 0; i < 3; ++i) {
    EXPECT_EQ((*answers)[i].id, i);
    EXPECT_EQ(ReasonOf((*answers)[i].status), Reason::kNotReady);
  }
}

}  // namespace
}  // namespace flotilla
