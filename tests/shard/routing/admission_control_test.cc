#include "shard/routing/admission_control.h"

#include <gtest/gtest.h>

#include "tests/shard/routing/routing_fakes.h"

namespace flotilla::routing_fakes {
namespace {

std::vector<GatewayRequest> GetsOfSize(std::size_t count, std::size_t key_bytes) {
  return Numbered(std::vector<GatewayCall>(count, GetCall{.key = std::string(key_bytes, 'k')}));
}

TEST(AdmissionControl, AdmitsThePrefixThatFitsAndFreesRoomWithEachResponse) {
  AdmissionControl admission(2, 1 << 20);
  const auto responses = std::make_shared<Responses>();
  std::vector<GatewayRequest> requests = GetsOfSize(3, 1);
  const std::shared_ptr<AnswerSink> sink = admission.Admit(requests, responses);
  ASSERT_NE(sink, nullptr);
  EXPECT_EQ(requests.size(), 2u);
  EXPECT_EQ(responses->by_id.size(), 1u);
  EXPECT_EQ(responses->ReasonFor(2), Reason::kOverloaded);
  EXPECT_EQ(admission.requests_in_flight(), 2u);

  sink->OnAnswers(std::vector<GatewayAnswer>(1));
  EXPECT_TRUE(responses->by_id.at(0).status.ok());
  EXPECT_EQ(admission.requests_in_flight(), 1u);
}

TEST(AdmissionControl, EachClassLeavesRoomForTheMoreUrgentOnes) {
  AdmissionControl admission(8, 1 << 20);
  for (const auto& [call, admitted] :
       std::vector<std::pair<GatewayCall, std::size_t>>{{ScanCall{.request = {.limit = 10'000}}, 6},
                                                        {ChangesCall{{.bulk = true}}, 1},
                                                        {GetCall{}, 1},
                                                        {ChangesCall{}, 8}}) {
    std::vector<GatewayRequest> requests = Numbered(std::vector<GatewayCall>(20, call));
    admission.Admit(requests, std::make_shared<Responses>());
    EXPECT_EQ(requests.size(), admitted);
  }
}

TEST(AdmissionControl, CountsBytesUntilTheBatchIsReleased) {
  AdmissionControl admission(100, 1'500);
  const auto admit = [&] {
    std::vector<GatewayRequest> requests = GetsOfSize(1, 1'000);
    return admission.Admit(requests, std::make_shared<Responses>());
  };
  std::shared_ptr<AnswerSink> first = admit();
  ASSERT_NE(first, nullptr);
  first->OnAnswers(std::vector<GatewayAnswer>(1));
  EXPECT_EQ(admit(), nullptr);
  first = nullptr;
  EXPECT_NE(admit(), nullptr);
}

TEST(AdmissionControl, RefusesEverythingAfterLeavingOrStopping) {
  AdmissionControl admission(100, 1 << 20);
  admission.SetLeft(true);
  const auto responses = std::make_shared<Responses>();
  std::vector<GatewayRequest> requests = GetsOfSize(2, 1);
  EXPECT_EQ(admission.Admit(requests, responses), nullptr);
  EXPECT_EQ(responses->ReasonFor(0), Reason::kNodeStopping);
  EXPECT_EQ(responses->ReasonFor(1), Reason::kNodeStopping);
  EXPECT_EQ(admission.requests_in_flight(), 0u);
  admission.SetLeft(false);
  EXPECT_TRUE(admission.Refusal().ok());
  admission.Stop();
  EXPECT_EQ(ReasonOf(admission.Refusal()), Reason::kNodeStopping);
}

}  // namespace
}  // namespace flotilla::routing_fakes
