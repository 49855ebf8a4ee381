#include "cmd/kvctl/transfer/etcd_batcher.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace flotilla::kvctl {
namespace {

using EtcdBatchSizes = std::vector<std::size_t>;

EtcdBatchSizes BatchSizesOf(std::vector<std::vector<EtcdChange>> revisions) {
  EtcdBatchSizes sizes;
  EtcdBatcher batcher([&](const client::WriteBatch& batch) {
    sizes.push_back(batch.size());
    return absl::OkStatus();
  });
  for (auto& changes : revisions) EXPECT_TRUE(batcher.AddTogether(changes).ok());
  EXPECT_TRUE(batcher.Flush().ok());
  return sizes;
}

TEST(EtcdBatcher, CombinesChangesOfAKeyUntilItIsCreatedAgain) {
  const EtcdChange put{.key = "k", .value = "v"};
  const EtcdChange other{.key = "other", .value = "v"};
  const EtcdChange deletion{.key = "k"};
  EXPECT_EQ(BatchSizesOf({{put}, {put}, {deletion}, {other, put}}), (EtcdBatchSizes{1, 2}));
}

TEST(EtcdBatcher, SeparatesOnlyTheCreationsOfOneQueue) {
  const auto join = [](const char* key, std::int64_t revision) {
    return EtcdChange{.key = key, .value = "", .lease = 1, .queued_at = revision};
  };
  EXPECT_EQ(BatchSizesOf({{join("a/1", 1), join("a/2", 1)}, {join("b/1", 2)}, {join("a/3", 3)}}),
            (EtcdBatchSizes{3, 1}));
}

TEST(EtcdBatcher, SplitsARevisionOnlyAtTheLimitsOfAWrite) {
  std::vector<EtcdChange> changes(5'000);
  for (int i = 0; EtcdChange& change : changes) change = {.key = std::to_string(++i), .value = ""};
  EXPECT_EQ(BatchSizesOf({{EtcdChange{.key = "k"}}, changes}), (EtcdBatchSizes{1, 5'000}));
  changes.resize(128);
  for (int i = 0; EtcdChange& change : changes) change.lease = ++i;
  EXPECT_EQ(BatchSizesOf({changes}), (EtcdBatchSizes{100, 28}));
}

}  // namespace
}  // namespace flotilla::kvctl
