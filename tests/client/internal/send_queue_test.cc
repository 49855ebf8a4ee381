#include "client/internal/routing/send_queue.h"

#include <gtest/gtest.h>

#include <string>

namespace flotilla::client {
namespace {

TEST(SendQueue, NewRoutesPutRoutedCallsBackInOrder) {
  SendQueue queue;
  queue.To("a") = {1, 2};
  queue.To("b") = {3};
  queue.MarkRouted(7);
  queue.unrouted().push_back(4);
  queue.UnrouteIfStale(7);
  EXPECT_EQ(queue.CountTo("a"), 2u);
  queue.UnrouteIfStale(8);
  EXPECT_EQ(queue.CountTo("a"), 0u);
  EXPECT_EQ(queue.unrouted(), (SendQueue::Ids{1, 2, 3, 4}));
}

TEST(SendQueue, AddressesTakeTurnsWhenOnlyOneCanSend) {
  SendQueue queue;
  for (const char* address : {"a", "b", "c"}) queue.To(address) = {1};
  std::string served;
  for (std::size_t round = 0; round < 4; ++round) {
    queue.ServeRoundRobin([&](const std::string& address, SendQueue::Ids&) {
      if (served.size() > round) return false;
      served += address;
      return true;
    });
  }
  EXPECT_EQ(served, "abca");
}

}  // namespace
}  // namespace flotilla::client
