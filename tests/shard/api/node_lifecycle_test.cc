#include "shard/api/node_lifecycle.h"

#include <gtest/gtest.h>

#include <vector>

#include "base/logger.h"

namespace flotilla {
namespace {

TEST(NodeLifecycle, TheFirstFatalErrorIsDeliveredOnceEvenIfItPrecedesTheStart) {
  for (const bool started_first : {false, true}) {
    NodeLifecycle lifecycle(NullLogger());
    std::vector<Reason> delivered;
    const auto record = [&](const Status& status) { delivered.push_back(ReasonOf(status)); };
    if (started_first) lifecycle.Start(record);
    lifecycle.Fatal(Error(Reason::kDataDamaged, "first"));
    if (!started_first) lifecycle.Start(record);
    lifecycle.Fatal(Error(Reason::kInternal, "second"));
    EXPECT_EQ(delivered, std::vector{Reason::kDataDamaged});
  }
}

TEST(NodeLifecycle, AStoppingNodeDoesNotTransitionBack) {
  NodeLifecycle lifecycle(NullLogger());
  EXPECT_TRUE(lifecycle.Transition(NodeState::kForming, NodeState::kSlowDisk));
  EXPECT_TRUE(lifecycle.BeginStop());
  EXPECT_FALSE(lifecycle.BeginStop());
  EXPECT_FALSE(lifecycle.Transition(NodeState::kSlowDisk, NodeState::kServing));
  EXPECT_EQ(lifecycle.state(), NodeState::kStopping);
}

}  // namespace

}  // namespace flotilla
