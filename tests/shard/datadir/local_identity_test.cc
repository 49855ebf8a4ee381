#include "shard/datadir/local_identity.h"

#include <gtest/gtest.h>

#include <memory>

#include "base/logger.h"
#include "tests/sim/world/sim_file_system.h"

namespace flotilla {
namespace {

class OpenIdentityTest : public testing::Test {
 protected:
  StatusOr<Identity> Open(const OpenIdentityOptions& options = {}) {
    return OpenIdentity(*data_, options, random_, *NullLogger());
  }

  const std::unique_ptr<DataDirectory> data_ =
      DataDirectory::Open(std::make_shared<sim::SimFileSystem>(), "/data").value();
  Random random_{1};
};

TEST_F(OpenIdentityTest, ANewDirectoryKeepsTheUuidThatItDrew) {
  const Identity first = Open().value();
  EXPECT_TRUE(first.uuid);
  EXPECT_FALSE(first.member());
  EXPECT_EQ(Open().value(), first);
}

TEST_F(OpenIdentityTest, AMemberWithoutALogIsRefused) {
  Identity member = Open().value();
  member.cluster = ClusterId(7);
  member.node = NodeId(3);
  ASSERT_TRUE(data_->StoreIdentity(member).ok());
  EXPECT_EQ(Open().status(), LostLogError(*data_, NodeId(3)));
}

TEST_F(OpenIdentityTest, GroupFilesWithoutAnIdentityAreRefusedAndKept) {
  ASSERT_TRUE(data_->MakeGroup(GroupId(2)).ok());
  EXPECT_EQ(ReasonOf(Open().status()), Reason::kDataDamaged);
  EXPECT_TRUE(data_->HasGroupFiles().value());
}

TEST_F(OpenIdentityTest, OnlyAMemberCanFork) {
  EXPECT_EQ(ReasonOf(Open({.fork_cluster = "copy"}).status()), Reason::kBadRequest);
}

}  // namespace

}  // namespace flotilla
