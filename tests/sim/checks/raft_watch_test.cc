#include "tests/sim/checks/raft_watch.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <utility>

namespace flotilla::sim {
namespace {

// The leader of term 7 has entries of term 6 up to index 100, and its own from 101 on.
class CommitRule : public testing::Test {
 protected:
  // Sends the entries after `previous`, up to `last`.
  void Append(std::uint64_t previous, std::uint64_t last, std::uint64_t commit) {
    raft::AppendRequest append{.previous_index = raft::Index(previous),
                               .previous_term = TermAt(previous),
                               .commit = raft::Index(commit),
                               .entries = {}};
    for (std::uint64_t index = previous + 1; index <= last; ++index) {
      append.entries.push_back({.term = TermAt(index), .index = raft::Index(index), .payload = {}});
    }
    watch_.Note(
        {.from = NodeId(1), .to = NodeId(2), .term = raft::Term(7), .body = std::move(append)},
        /*life=*/1);
  }

  static raft::Term TermAt(std::uint64_t index) { return raft::Term(index <= 100 ? 6 : 7); }

  GroupWatch watch_;
};

TEST_F(CommitRule, AcceptsACommitOfAnEntryOfTheLeadersTerm) {
  Append(100, 101, /*commit=*/90);
  Append(80, 95, /*commit=*/90);
  Append(101, 102, /*commit=*/101);
  EXPECT_EQ(watch_.failure(), "");
}

TEST_F(CommitRule, ReportsACommitOfAnEntryOfAnEarlierTerm) {
  Append(100, 101, /*commit=*/90);
  Append(95, 101, /*commit=*/95);
  EXPECT_EQ(watch_.failure(), "the leader of term 7 counts: its commit index goes from 90 to 95");
}

TEST_F(CommitRule, ReportsACommitOfTheLastInheritedEntryAfterAnEmptyProbe) {
  Append(100, 100, /*commit=*/90);
  Append(80, 85, /*commit=*/100);
  EXPECT_EQ(watch_.failure(), "the leader of term 7 counts: its commit index goes from 90 to 100");
}

// A sole voter sends nothing until it gets a learner.
TEST_F(CommitRule, AcceptsCommitsOfEntriesThatWereNeverSent) {
  Append(191, 191, /*commit=*/194);
  Append(191, 191, /*commit=*/195);
  EXPECT_EQ(watch_.failure(), "");
}

TEST_F(CommitRule, AcceptsCommitsBelowTheFirstEntryThatWasSent) {
  Append(200, 201, /*commit=*/194);
  Append(201, 202, /*commit=*/195);
  EXPECT_EQ(watch_.failure(), "");
}

}  // namespace
}  // namespace flotilla::sim
