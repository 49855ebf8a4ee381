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
  EXPECT_EQ(ReasonOf(result_->status()), Reason::kNoQuorum);
}

}  // namespace
}  // namespace flotilla
