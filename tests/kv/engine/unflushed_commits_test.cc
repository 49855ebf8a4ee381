#include "kv/engine/unflushed_commits.h"

#include <gtest/gtest.h>

#include <cstdint>

namespace flotilla::kv {
namespace {

TEST(UnflushedCommits, TheNewestIsKnownHoweverManyThereAre) {
  UnflushedCommits commits;
  std::uint64_t durable = 0;
  const auto note = [&durable](const UnflushedCommits::Commit& one) {
    EXPECT_GT(one.index, durable);
    durable = one.index;
  };
  for (std::uint64_t index = 1; index <= 3 * UnflushedCommits::kCommitsMax; ++index) {
    commits.Add({.sequence = 10 * index, .index = index});
    if (index % UnflushedCommits::kCommitsMax > 2) continue;
    UnflushedCommits copy = commits;
    durable = 0;
    copy.TakeUpTo(10 * index, note);
    EXPECT_EQ(durable, index);
  }
  durable = 0;
  commits.TakeUpTo(1'000, note);
  EXPECT_LE(durable, 100u);
  EXPECT_GT(durable, 90u);
}

}  // namespace
}  // namespace flotilla::kv
