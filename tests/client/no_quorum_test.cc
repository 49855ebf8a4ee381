// The client reports a lost quorum, not the dead and silent connections that come with it.
#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "client/client.h"
#include "tests/client/fake_world.h"

namespace flotilla::client {
namespace {

TEST(NoQuorum, ASilentSurvivorIsAskedAgainAndItsReasonIsKept) {
  FakeWorld world;
  const std::unique_ptr<Client> client =
      world.NewClient({.endpoints = {"a:1", "b:1"}, .timeout = std::chrono::seconds(3)});
  Result<GetResult> get;
  client->GetAsync("k", {}, get.Into());
  const std::string survivor = world.last().address;
  FakeConnection* connection = nullptr;
  std::size_t handled = 0;
  bool refused = false;
  for (int ms = 0; ms < 4000 && !get.done(); ++ms) {
    while (handled < world.connector.connections.size()) {
      FakeConnection& opened = *world.connector.connections[handled++];
      if (opened.address == survivor) {
        connection = &opened;
        opened.Accept();
        opened.Flush();
      } else {
        opened.Break("Connection refused");
      }
    }
    // The survivor needs a while to learn that the others are gone, and says so only once.
    if (ms >= 1500 && !std::exchange(refused, true)) {
      connection->Fail(connection->batches.front().requests(0),
                       Error(Reason::kNoQuorum, "node 2 cannot be reached"));
    }
    world.executor.Advance(std::chrono::milliseconds(1));
  }
  ASSERT_TRUE(get.done());
  EXPECT_EQ(ReasonOf(get.answer().status()), Reason::kNoQuorum) << get.answer().status();
}

}  // namespace
}  // namespace flotilla::client
