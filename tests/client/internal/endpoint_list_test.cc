#include "client/internal/policy/endpoint_list.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace flotilla::client {
namespace {

using ::testing::ElementsAre;

std::vector<std::string> FailInTurn(EndpointList& list, int count) {
  std::vector<std::string> tried;
  for (int i = 0; i < count; ++i) {
    tried.push_back(list.current());
    list.OnFailure(tried.back());
  }
  return tried;
}

TEST(EndpointList, TriesTheConfiguredEndpointsInOrder) {
  EndpointList list({"a", "b", "a", "c"});
  EXPECT_THAT(FailInTurn(list, 5), ElementsAre("a", "b", "c", "a", "b"));
}

TEST(EndpointList, ReturnsToItsEndpointBetweenMembersThatItCannotReach) {
  EndpointList list({"proxy"});
  list.SetMembers({"m1", "m2", ""});
  EXPECT_THAT(FailInTurn(list, 4), ElementsAre("proxy", "m1", "proxy", "m2"));
}

TEST(EndpointList, ALateReportOfAFailureMovesNothing) {
  EndpointList list({"a", "b", "c"});
  list.OnFailure("a");
  list.OnFailure("a");
  EXPECT_EQ(list.current(), "b");
}

TEST(EndpointList, ForgetsRemovedMembersButNotTheOneInUse) {
  EndpointList list({"a"});
  list.SetMembers({"m1", "m2"});
  list.OnFailure("a");
  list.OnSuccess("m1");
  list.SetMembers({"m3"});
  EXPECT_THAT(FailInTurn(list, 4), ElementsAre("m1", "a", "m1", "m3"));
  EXPECT_EQ(list.size(), 3U);
}

}  // namespace
}  // namespace flotilla::client
