// The bodies of calls between nodes: what is written comes back, and no byte of a stranger's is
// trusted.

#include <gtest/gtest.h>

#include "base/random.h"
#include "node/wire_v1/codecs.h"
#include "shard/admin/admin.h"
#include "shard/bootstrap/formation_codec.h"
#include "shard/wire/forward_codec.h"
#include "tests/shard/wire/peer_samples.h"

namespace flotilla {
namespace {

using peer_samples::AllAnswers;
using peer_samples::AllKinds;
using peer_samples::EncodeAllKinds;
using peer_samples::Staged;

TEST(ForwardCodec, RequestsComeBack) {
  const auto forwarded = DecodeForwardedRequests(Bytes(EncodeAllKinds()), peer_samples::kNow);
  ASSERT_TRUE(forwarded.ok());
  EXPECT_EQ(forwarded->group, kFirstDataGroup);
  const auto* const decoded = &forwarded->requests;
  ASSERT_EQ(decoded->size(), AllKinds().size());
  EXPECT_EQ((*decoded)[2].id, 2u);
  EXPECT_EQ((*decoded)[0].deadline, peer_samples::kNow + std::chrono::seconds(2));
  EXPECT_EQ(std::get<WriteCall>((*decoded)[0].call).command.view(), "command");
  EXPECT_EQ(std::get<GetCall>((*decoded)[1].call).key, std::string("k\0ey", 4));
  EXPECT_EQ(std::get<GetCall>((*decoded)[1].call).as_of, Timestamp(71));
  EXPECT_EQ((*decoded)[1].answer_bytes_max, 5'000u);
  EXPECT_EQ((*decoded)[2].answer_bytes_max, kv::kBatchBytesMax);
  EXPECT_EQ(std::get<BatchGetCall>((*decoded)[2].call).keys.size(), 3u);
  EXPECT_EQ(std::get<BatchGetCall>((*decoded)[2].call).as_of, Timestamp(72));
  EXPECT_EQ(std::get<BatchGetCall>((*decoded)[2].call).lock, peer_samples::kLock);
  EXPECT_EQ(std::get<ScanCall>((*decoded)[3].call).lock, std::nullopt);
  EXPECT_EQ(std::get<UnlockCall>((*decoded)[7].call).key, "locked");
  EXPECT_EQ(std::get<UnlockCall>((*decoded)[7].call).txn, kv::TxnId(77));
  const kv::ScanRequest& scan = std::get<ScanCall>((*decoded)[3].call).request;
  EXPECT_TRUE(scan.reverse && scan.keys_only && scan.paced);
  EXPECT_EQ(scan.as_of, Timestamp(73));
  EXPECT_EQ(scan.limit, 17u);
  EXPECT_EQ(scan.first_slot, 5u);
  EXPECT_EQ(scan.past_last_slot, 700u);
  const kv::AggregateRequest& aggregate = std::get<AggregateCall>((*decoded)[4].call).request;
  EXPECT_EQ(aggregate, std::get<AggregateCall>(AllKinds()[4].call).request);
  const auto& record = std::get<TxnRecordCall>((*decoded)[5].call);
  EXPECT_EQ(record.anchor, "anchor");
  EXPECT_EQ(record.txn, kv::TxnId(75));
  EXPECT_EQ(std::get<HistoryCall>((*decoded)[6].call).request,
            std::get<HistoryCall>(AllKinds()[6].call).request);
}

TEST(ForwardCodec, AnswersComeBack) {
  const auto decoded = DecodeForwardedAnswers(EncodeForwardedAnswers(AllAnswers()));
  ASSERT_TRUE(decoded.ok()) << decoded.status();
  ASSERT_EQ(decoded->size(), 9u);
  EXPECT_EQ(ReasonOf((*decoded)[0].status), Reason::kConditionFailed);
  EXPECT_EQ(MetadataOf((*decoded)[0].status)["actual_version"], "7");
  EXPECT_EQ(std::get<kv::WriteResult>((*decoded)[1].result).affected, 6u);
  EXPECT_EQ(std::get<kv::WriteResult>((*decoded)[1].result).obstacle->key, "from here on");
  EXPECT_EQ(std::get<kv::WriteResult>((*decoded)[1].result).outcome, kv::WriteOutcome::kRepeated);
  EXPECT_TRUE((*decoded)[1].tried_before);
  EXPECT_FALSE((*decoded)[2].tried_before);
  EXPECT_EQ(std::get<kv::GetResult>((*decoded)[2].result).value, "v");
  EXPECT_EQ(std::get<std::vector<kv::GetResult>>((*decoded)[3].result)[1].value, "w");
  EXPECT_EQ(std::get<kv::ScanPage>((*decoded)[4].result).resume_key, "k2");
  EXPECT_EQ((*decoded)[4].origin.node, NodeId(3));
  EXPECT_EQ(std::get<kv::AggregatePage>((*decoded)[5].result),
            std::get<kv::AggregatePage>(AllAnswers()[5].result));
  EXPECT_EQ(std::get<TxnRecordResult>((*decoded)[6].result).record, Staged());
  EXPECT_FALSE(std::get<TxnRecordResult>((*decoded)[7].result).record);
  EXPECT_EQ(std::get<kv::HistoryPage>((*decoded)[8].result),
            std::get<kv::HistoryPage>(AllAnswers()[8].result));
}

TEST(AdminCodec, ComesBack) {
  AdminRequest request{.verb = AdminVerb::kAddMember,
                       .group = GroupId(2),
                       .node = NodeId(4),
                       .uuid = NodeUuid(99),
                       .address = "h:1",
                       .promote = true,
                       .control = "split",
                       .replaced = {}};
  Duration left{0};
  const auto decoded =
      DecodeAdminRequest(EncodeAdminRequest(request, std::chrono::seconds(3)), left);
  ASSERT_TRUE(decoded.ok());
  EXPECT_EQ(decoded->uuid, NodeUuid(99));
  EXPECT_EQ(decoded->control, "split");
  EXPECT_EQ(left, std::chrono::seconds(3));
  request.verb = AdminVerb::kReplaceVoter;
  request.replaced = NodeId(5);
  const auto replace =
      DecodeAdminRequest(EncodeAdminRequest(request, std::chrono::seconds(3)), left);
  ASSERT_TRUE(replace.ok());
  EXPECT_EQ(replace->node, NodeId(4));
  EXPECT_EQ(replace->replaced, NodeId(5));

  AdminResult result;
  result.status = Error(Reason::kNodeNotFound, "gone");
  result.index = raft::Index(7);
  result.durable = raft::Index(6);
  result.range = {.start = "a", .end = "b", .epoch = Epoch(3), .frozen = true};
  result.durable_range = {.start = "a", .end = "c", .epoch = Epoch(2)};
  result.members.push_back(
      {.node = NodeId(1), .address = "a", .voter = true, .match = raft::Index(5)});
  const auto again = DecodeAdminResult(EncodeAdminResult(result));
  ASSERT_TRUE(again.ok());
  EXPECT_EQ(ReasonOf(again->status), Reason::kNodeNotFound);
  EXPECT_EQ(again->index, result.index);
  EXPECT_EQ(again->durable, result.durable);
  EXPECT_EQ(again->range, result.range);
  EXPECT_EQ(again->durable_range, result.durable_range);
  ASSERT_EQ(again->members.size(), 1u);
  EXPECT_TRUE(again->members[0].voter);
}

// Two version 1 encodings that differ in one flag show where its byte is. This sets the byte's
// highest bit.
std::string WithUnknownFlag(std::string bytes, const std::string& other) {
  const auto flags = std::ranges::mismatch(bytes, other).in1;
  CHECK(flags != bytes.end());
  *flags = static_cast<char>(*flags | 0x80);
  return bytes;
}

TEST(PeerBodies, UnknownFlagsAreRefused) {
  const auto request_is_refused = [](const auto& flip) {
    std::vector<GatewayRequest> other = AllKinds();
    flip(other);
    const Bytes body(WithUnknownFlag(
        wire_v1::EncodeForwardedRequests({kFirstDataGroup, AllKinds()}, peer_samples::kNow),
        wire_v1::EncodeForwardedRequests({kFirstDataGroup, other}, peer_samples::kNow)));
    return !wire_v1::DecodeForwardedRequests(body, peer_samples::kNow).ok();
  };
  EXPECT_TRUE(request_is_refused(
      [](auto& all) { std::get<BatchGetCall>(all[2].call).lock->early = false; }));
  EXPECT_TRUE(
      request_is_refused([](auto& all) { std::get<ScanCall>(all[3].call).request.paced = false; }));

  const auto answer_is_refused = [](const auto& flip) {
    std::vector<GatewayAnswer> other = AllAnswers();
    flip(other);
    return !wire_v1::DecodeForwardedAnswers(
                WithUnknownFlag(wire_v1::EncodeForwardedAnswers(AllAnswers()),
                                wire_v1::EncodeForwardedAnswers(other)))
                .ok();
  };
  EXPECT_TRUE(answer_is_refused([](auto& all) { all[1].tried_before = false; }));
  EXPECT_TRUE(
      answer_is_refused([](auto& all) { std::get<kv::GetResult>(all[2].result).skipped = true; }));

  AdminResult result;
  result.members.emplace_back();
  const std::string learner = wire_v1::EncodeAdminResult(result);
  result.members[0].voter = true;
  EXPECT_FALSE(
      wire_v1::DecodeAdminResult(WithUnknownFlag(learner, wire_v1::EncodeAdminResult(result)))
          .ok());
}

// Whatever the bytes: an error or a value, never a crash, never an endless loop.
TEST(PeerBodies, StrangersBytesAreHarmless) {
  Random random(7);
  const std::vector<std::string> seeds{EncodeAllKinds(), EncodeForwardedAnswers(AllAnswers()),
                                       EncodeHello({.uuid = NodeUuid(1),
                                                    .address = "a:1",
                                                    .expect = 3,
                                                    .cluster = {},
                                                    .founding = "x",
                                                    .heard_of = {"b:1"}}),
                                       EncodeAdminRequest({}, std::chrono::seconds(1)),
                                       EncodeAdminResult({})};
  for (int round = 0; round < 20'000; ++round) {
    std::string bytes = seeds[random.Below(seeds.size())];
    bytes.resize(random.Below(bytes.size() + 1));
    for (std::uint64_t i = random.Below(4); i > 0 && !bytes.empty(); --i) {
      bytes[random.Below(bytes.size())] = static_cast<char>(random.Next());
    }
    Duration left{0};
    (void)DecodeForwardedRequests(Bytes(bytes), peer_samples::kNow);
    (void)DecodeForwardedAnswers(bytes);
    (void)DecodeAdminRequest(bytes, left);
    (void)DecodeAdminResult(bytes);
    (void)DecodeHello(bytes);
    (void)DecodeFoundingCall(bytes);
    (void)DecodeJoinCall(bytes);
    (void)DecodeAdmission(bytes);
  }
}

}  // namespace
}  // namespace flotilla
