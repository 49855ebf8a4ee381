// Leader transfers to a target that is not ready.

#include <gtest/gtest.h>

#include <optional>

#include "tests/node/system/node_world.h"

namespace flotilla {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

class TransferToStoppedNode : public ::testing::Test {
 protected:
  static NodeOptions WithoutBalancer() {
    NodeOptions options;
    options.balance = false;
    return options;
  }

  void SetUp() override {
    // The oracle stays up.
    const int directory = world_.AwaitLeader(-1, kDirectoryGroup);
    leader_ = world_.AwaitLeader();
    while (target_ == leader_ || target_ == directory) ++target_;
    target_id_ = world_.IdentityOf(target_);
    world_.cluster().Kill(target_);
    world_.node(leader_).TransferLeadership(
        kFirstDataGroup, target_id_, world_.loop().now() + seconds(5),
        [this](const StatusOr<NodeId>& result) { result_ = result; });
  }

  std::optional<StatusOr<NodeId>> result_;
  NodeWorld world_{WithoutBalancer(), 3};
  int leader_ = 0;
  int target_ = 0;
  NodeId target_id_;
};

TEST_F(TransferToStoppedNode, SucceedsIfTheNodeStartsSoon) {
  world_.RunFor(milliseconds(500));
  ASSERT_TRUE(world_.cluster().Start(target_));
  ASSERT_TRUE(world_.Await([&] { return result_.has_value(); }));
  ASSERT_TRUE(result_->ok()) << result_->status();
  EXPECT_EQ(result_->value(), target_id_);
}

TEST_F(TransferToStoppedNode, FailsBeforeTheDeadlineAndDoesNotHoldUpWrites) {
  world_.RunFor(milliseconds(700));
  const MonoTime start = world_.loop().now();
  EXPECT_TRUE(world_.Put(leader_, "k", "v").status.ok());
  EXPECT_LT(world_.loop().now() - start, milliseconds(100));
  ASSERT_TRUE(world_.Await([&] { return result_.has_value(); }, seconds(2)));
  EXPECT_EQ(ReasonOf(result_->status()), Reason::kOutcomeUnknown);
}

// The balancer repeats its request until gossip reports the node as dead.
TEST_F(TransferToStoppedNode, FurtherRequestsDelayNoWrite) {
  world_.RunFor(milliseconds(700));
  ASSERT_TRUE(world_.Put(leader_, "k", "before").status.ok());
  for (int i = 0; i < 3; ++i) {
    const MonoTime start = world_.loop().now();
    world_.node(leader_).TransferLeadership(kFirstDataGroup, target_id_, start + seconds(5),
                                            [](const StatusOr<NodeId>&) {});
    world_.RunFor(milliseconds(1));
    EXPECT_TRUE(world_.Put(leader_, "k", "during").status.ok());
    EXPECT_LT(world_.loop().now() - start, milliseconds(50));
  }
}

// On the directory's leader, with a lease, the oracle responds at once, so nothing else would slow
// such a loop.
TEST(TransferInProgress, QueuedWritesDoNotKeepRequestingTimestamps) {
  NodeOptions options;
  options.balance = false;
  options.leases = true;
  NodeWorld world(options, 3);
  const int leader = world.AwaitLeader(-1, kDirectoryGroup);
  const auto transfer = [&](int from, NodeId to) {
    world.node(from).TransferLeadership(kFirstDataGroup, to, world.loop().now() + seconds(5),
                                        [](const StatusOr<NodeId>&) {});
  };
  transfer(world.AwaitLeader(), world.IdentityOf(leader));
  ASSERT_TRUE(world.Await([&] { return world.Leader() == leader; }));
  ASSERT_TRUE(world.Put(leader, "k", "before").status.ok());
  const int target = (leader + 1) % 3;
  const NodeId target_id = world.IdentityOf(target);
  world.cluster().Kill(target);
  transfer(leader, target_id);
  world.RunFor(milliseconds(1));

  const NodeWorld::Answer put = world.Begin(leader, NodeWorld::PutCall("k", "during"));
  const std::uint64_t events = world.loop().events();
  world.RunFor(milliseconds(30));
  ASSERT_FALSE(put->has_value());
  EXPECT_LT(world.loop().events() - events, 1000u);
  EXPECT_TRUE(world.Wait(put).status.ok());
}

}  // namespace
}  // namespace flotilla
