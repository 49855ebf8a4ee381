// What the decoders of the Protocol Buffers bodies accept and reject.

#include <gtest/gtest.h>

#include <functional>
#include <limits>

#include "flotilla/internal/bootstrap_calls.pb.h"
#include "flotilla/internal/forwarding.pb.h"
#include "flotilla/internal/member_calls.pb.h"
#include "shard/wire/framed_message.h"
#include "tests/shard/wire/peer_samples.h"

namespace flotilla {
namespace {

// Field 1000, a varint.
constexpr char kFutureField[] = "\xc0\x3e\x01";

template <class Message>
std::string EditedMessage(const std::string& body, const std::function<void(Message&)>& edit) {
  Message message;
  CHECK(message.ParseFromString(body));
  edit(message);
  return message.SerializeAsString();
}

// Whether the sample batch is still accepted after `edit` has changed its request number `index`.
bool AcceptsEditedRequest(int index, const std::function<void(internal::ForwardedRequest&)>& edit) {
  constexpr std::size_t kHeaderBytes = 3;
  const std::string body = peer_samples::EncodeAllKinds();
  internal::ForwardedRequestBatch batch;
  CHECK(FrameReader().Parse(std::string_view(body).substr(kHeaderBytes), batch));
  edit(*batch.mutable_requests(index));
  std::string edited = body.substr(0, kHeaderBytes);
  FrameWriter frame;
  frame.AddPayload("command");
  frame.AppendTo(edited, batch);
  return DecodeForwardedRequests(Bytes(edited), peer_samples::kNow).ok();
}

bool AcceptsResponse(const std::function<void(internal::ForwardedResponse&)>& fill) {
  internal::ForwardedResponseBatch batch;
  fill(*batch.add_responses());
  std::string body;
  FrameWriter().AppendTo(body, batch);
  return DecodeForwardedAnswers(body).ok();
}

TEST(ProtobufBodies, ForwardedRequestsKeepTheirBounds) {
  using Request = internal::ForwardedRequest;
  EXPECT_TRUE(AcceptsEditedRequest(0, [](Request& r) { r.MergeFromString(kFutureField); }));
  const std::vector<std::pair<int, std::function<void(Request&)>>> edits{
      {0, [](Request& r) { r.set_command_bytes(8); }},
      {0, [](Request& r) { r.set_command_bytes(6); }},
      {1, [](Request& r) { r.clear_call(); }},
      {1, [](Request& r) { r.mutable_get()->clear_read(); }},
      {1,
       [](Request& r) {
         r.mutable_get()->mutable_read()->set_consistency(Request::Consistency(4));
       }},
      {2,
       [](Request& r) {
         for (std::size_t i = 0; i < kv::kBatchOpsMax; ++i) r.mutable_batch_get()->add_keys();
       }},
      {2, [](Request& r) { r.mutable_batch_get()->mutable_lock()->clear_strength(); }},
      {2, [](Request& r) { r.mutable_batch_get()->mutable_lock()->clear_wait_policy(); }},
      {2, [](Request& r) { r.mutable_batch_get()->mutable_lock()->set_timeout_ms(UINT64_MAX); }},
      {3, [](Request& r) { r.mutable_scan()->set_limit(kv::kScanRowsMax + 1); }},
      {3, [](Request& r) { r.mutable_scan()->mutable_range()->set_first_slot(kv::kSlots + 1); }},
      {4, [](Request& r) { r.mutable_aggregate()->set_filter(Request::Aggregate::Filter(4)); }},
      {6, [](Request& r) { r.mutable_history()->set_limit(kv::kHistoryVersionsMax + 1); }},
  };
  for (std::size_t i = 0; i < edits.size(); ++i) {
    EXPECT_FALSE(AcceptsEditedRequest(edits[i].first, edits[i].second)) << i;
  }
}

TEST(ProtobufBodies, AForwardedCommandIsAViewOfTheBody) {
  const Bytes body(peer_samples::EncodeAllKinds());
  const StatusOr<ForwardedRequests> batch = DecodeForwardedRequests(body, peer_samples::kNow);
  ASSERT_TRUE(batch.ok());
  EXPECT_EQ(std::get<WriteCall>(batch->requests[0].call).command.owner(), body.owner());
}

TEST(ProtobufBodies, ATruncatedForwardedBatchIsRejected) {
  const Bytes requests(peer_samples::EncodeAllKinds());
  for (std::size_t size = 0; size < requests.size(); ++size) {
    EXPECT_FALSE(DecodeForwardedRequests(requests.Slice(0, size), peer_samples::kNow).ok()) << size;
  }
  const std::string answers = EncodeForwardedAnswers(peer_samples::AllAnswers());
  for (std::size_t size = 0; size < answers.size(); ++size) {
    EXPECT_FALSE(DecodeForwardedAnswers(answers.substr(0, size)).ok()) << size;
  }
  EXPECT_FALSE(DecodeForwardedAnswers(answers + "x").ok());
}

TEST(ProtobufBodies, ForwardedResponsesKeepTheirBounds) {
  using Response = internal::ForwardedResponse;
  EXPECT_TRUE(AcceptsResponse([](Response& r) { r.mutable_done(); }));
  EXPECT_FALSE(AcceptsResponse([](Response&) {}));
  EXPECT_FALSE(AcceptsResponse([](Response& r) { r.mutable_error(); }));
  EXPECT_FALSE(
      AcceptsResponse([](Response& r) { r.mutable_get()->mutable_value()->set_value_bytes(1); }));
  EXPECT_FALSE(AcceptsResponse([](Response& r) { r.mutable_txn_record()->set_record("x"); }));
  EXPECT_FALSE(AcceptsResponse([](Response& r) {
    r.mutable_history()->add_versions()->mutable_change()->set_kind(Response::History::Kind(4));
  }));
  EXPECT_FALSE(AcceptsResponse([](Response& r) {
    for (std::size_t i = 0; i <= kv::kBatchOpsMax; ++i) r.mutable_batch_get()->add_results();
  }));
}

TEST(ProtobufBodies, UnknownEnumValuesAreRejected) {
  Duration left{0};
  AdminRequest request;
  request.verb = static_cast<AdminVerb>(12);
  EXPECT_FALSE(DecodeAdminRequest(EncodeAdminRequest(request, left), left).ok());
  AdminResult result;
  result.outcome = static_cast<kv::ControlOutcome>(9);
  EXPECT_FALSE(DecodeAdminResult(EncodeAdminResult(result)).ok());
  EXPECT_FALSE(DecodeLostRequest(EncodeLostRequest({.verb = static_cast<LostVerb>(4)})).ok());
  LostAnswer answer = peer_samples::FullLostAnswer();
  answer.page.writes[0].kind = static_cast<kv::WriteKind>(4);
  EXPECT_FALSE(DecodeLostAnswer(EncodeLostAnswer(answer)).ok());
}

TEST(ProtobufBodies, AnEmptyBodyIsNotTakenForSuccess) {
  Status status;
  EXPECT_FALSE(DecodeReplicationResponse("", status));
  EXPECT_FALSE(DecodeAdminResult("").ok());
  EXPECT_FALSE(DecodeAdmission("").ok());
  EXPECT_FALSE(DecodeLostAnswer("").ok());
  EXPECT_FALSE(DecodeHello("").ok());
  EXPECT_FALSE(DecodeFoundingCall("").ok());
  EXPECT_FALSE(DecodeJoinCall("").ok());
}

TEST(ProtobufBodies, ColdBodiesKeepTheirBounds) {
  Duration left{0};
  EXPECT_FALSE(DecodeAdminRequest(EncodeAdminRequest({}, std::chrono::hours(25)), left).ok());
  ReplicationNews news;
  news.patience = std::chrono::seconds(61);
  EXPECT_FALSE(DecodeReplicationNews(EncodeReplicationNews(news)).ok());
  Hello hello;
  hello.heard_of.resize(1001);
  EXPECT_FALSE(DecodeHello(EncodeHello(hello)).ok());
  EXPECT_FALSE(DecodeTxnIds(EncodeTxnIds(std::vector<kv::TxnId>(100'001))).ok());
  for (const double rate :
       {-1.0, std::numeric_limits<double>::infinity(), std::numeric_limits<double>::quiet_NaN()}) {
    const ShardSurvey shard{.group = GroupId(2), .leader = {}, .writes_per_s = rate};
    EXPECT_FALSE(DecodeSurvey(EncodeSurvey({shard})).ok()) << rate;
  }
  NodeStats stats;
  stats.leads.emplace_back();
  const auto unchanged = [](internal::NodeStatsReport& report) { report.set_unchanged(true); };
  EXPECT_FALSE(
      DecodeNodeStats(EditedMessage<internal::NodeStatsReport>(EncodeNodeStats(stats), unchanged))
          .ok());
  for (std::uint64_t node = 1; node <= 101; ++node) stats.leads[0].behind.emplace(node);
  EXPECT_FALSE(DecodeNodeStats(EncodeNodeStats(stats)).ok());
}

TEST(ProtobufBodies, UnknownFieldsAndReasonsOfALaterReleaseAreTolerated) {
  Admission refusal;
  refusal.status = Error(Reason::kNotReady, "wait");
  const std::string body = EditedMessage<internal::JoinResponse>(
      EncodeAdmission(refusal),
      [](internal::JoinResponse& response) { response.mutable_status()->set_reason("FUTURE"); });
  const StatusOr<Admission> decoded = DecodeAdmission(body + kFutureField);
  ASSERT_TRUE(decoded.ok());
  EXPECT_EQ(ReasonOf(decoded->status), Reason::kInternal);
  EXPECT_EQ(MessageOf(decoded->status), "wait");
}

}  // namespace
}  // namespace flotilla
