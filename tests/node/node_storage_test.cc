#include "node/node_storage.h"

#include <gtest/gtest.h>

#include "tests/shard/part_bench.h"

namespace flotilla {
namespace {

class NodeStorageTest : public StorageBench {
 protected:
  StatusOr<NodeStorage::Recovered> Open(const NodeOptions& options) {
    NodeStorage storage(options, world_, &lifecycle_);
    return storage.Open(random_);
  }
};

TEST_F(NodeStorageTest, EachStartBeginsAnIncarnationUnlessItActsAsTheFirstRelease) {
  NodeOptions options = SmallOptions();
  options.data_directory = "/other";
  const Lineage first = Open(options).value().incarnations.lineage;
  const Lineage second = Open(options).value().incarnations.lineage;
  EXPECT_EQ(second.generation, first.generation + 1);
  EXPECT_NE(second.current(), first.current());
  options.newest_cluster_version = kFirstClusterVersion;
  EXPECT_FALSE(Open(options).value().incarnations.lineage.current());
}

TEST_F(NodeStorageTest, ADirectoryThatIsInUseIsRefused) { EXPECT_FALSE(Open(options_).ok()); }

}  // namespace

}  // namespace flotilla
