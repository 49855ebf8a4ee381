// Well-formed messages from nodes that were duplicated or restored from an older copy.

#include <gtest/gtest.h>

#include <cstdint>
#include <utility>
#include <variant>
#include <vector>

#include "tests/raft/core/script.h"

namespace flotilla::raft {
namespace {

// Node 1 leads, and all three nodes have committed five entries of its term.
class RaftConfusedPeer : public ::testing::Test {
 protected:
  RaftConfusedPeer() {
    cluster_.Elect(1);
    Commit(4);
  }

  Cluster& cluster() { return cluster_; }
  std::uint64_t term() { return cluster_.core(1).term().value(); }
  std::uint64_t rollbacks() { return cluster_.core(1).Status().follower_rollbacks; }

  void Commit(int entries) {
    for (int i = 0; i < entries; ++i) cluster_.Propose(1, "x");
    cluster_.Round(6);
  }

  void ExpectDropped(Message message) {
    Core& core = cluster_.core(message.to.value());
    const CoreStatus before = core.Status();
    EXPECT_TRUE(core.Implausible(message));
    core.Step(std::move(message));
    const Ready ready = core.TakeReady();
    const CoreStatus after = core.Status();
    EXPECT_EQ(after.messages_dropped, before.messages_dropped + 1);
    EXPECT_EQ(after.term, before.term);
    EXPECT_EQ(after.role, before.role);
    EXPECT_EQ(after.commit, before.commit);
    EXPECT_FALSE(ready.persist || ready.install || !ready.send_now.empty());
    ASSERT_EQ(ready.notices.size(), 1U);
    EXPECT_TRUE(std::holds_alternative<MessageDropped>(ready.notices.front()));
  }

  void Restore(std::uint64_t id, const Disk& copy) {
    cluster_.Crash(id);
    cluster_.at(id).durable = copy;
    cluster_.Restart(id);
  }

  void ExpectRepaired(std::uint64_t id) {
    cluster_.Round(20);
    EXPECT_EQ(rollbacks(), 1U);
    EXPECT_EQ(cluster_.at(id).applied_index, cluster_.core(1).last_index());
    cluster_.CheckLogs();
  }

 private:
  Cluster cluster_;
};

TEST_F(RaftConfusedPeer, ASecondLeaderOfTheTermIsIgnored) {
  for (const std::uint64_t to : {1U, 2U}) {
    ExpectDropped(From(3, to, term(), Beat(5, 1)));
    ExpectDropped(From(3, to, term(), Append(5, term(), 6, Entries(term(), 6, 1))));
    ExpectDropped(From(3, to, term(), TimeoutNow{}));
  }
  ExpectDropped(From(1, 1, term(), Beat(5, 1)));
}

TEST_F(RaftConfusedPeer, CommittedEntriesAreNotContradicted) {
  const std::uint64_t later = term() + 1;
  ExpectDropped(From(3, 2, later, Append(2, term(), 0, Entries(later, 3, 5))));
  ExpectDropped(From(3, 2, later, Append(0, 0, 0, Entries(term() - 1, 1, 8))));
  ExpectDropped(From(3, 2, later, Append(5, later, 0)));
  ExpectDropped(From(3, 2, later, SnapshotRequest{{I(9), T(term() - 1), MakeConfiguration({1})}}));
}

TEST_F(RaftConfusedPeer, RepliesAboutWhatWasNeverSentAreIgnored) {
  ExpectDropped(From(2, 1, term(), Accepted(6)));
  ExpectDropped(From(2, 1, term(), HeartbeatReply{.read_round = 1000}));
}

TEST_F(RaftConfusedPeer, HugeTermsAndIndexesAreIgnored) {
  ExpectDropped(From(3, 2, UINT64_MAX, TimeoutNow{}));
  ExpectDropped(From(3, 1, std::uint64_t{1} << 50, VoteReply{}));
  const Configuration members = MakeConfiguration({1, 2, 3});
  ExpectDropped(From(1, 2, term(), SnapshotRequest{{I(UINT64_MAX), T(term()), members}}));
  ExpectDropped(From(1, 2, term(), SnapshotRequest{{I(9), T(term() + 1), members}}));
}

TEST_F(RaftConfusedPeer, InvalidConfigurationsAreIgnored) {
  for (const Configuration& invalid : {Configuration(), MakeConfiguration({1, 2}, {2})}) {
    const Entry entry{T(term()), I(6), EntryKind::kConfiguration,
                      Bytes(EncodeConfiguration(invalid))};
    ExpectDropped(From(1, 2, term(), Append(5, term(), 5, {entry})));
    ExpectDropped(From(1, 2, term(), SnapshotRequest{{I(9), T(term()), invalid}}));
  }
}

TEST_F(RaftConfusedPeer, ARestoredFollowerOfAnIdleGroupCatchesUp) {
  const Disk copy = cluster().at(3).durable;
  Commit(10);
  Restore(3, copy);
  ExpectRepaired(3);
  EXPECT_GT(cluster().core(3).Status().messages_dropped, 0U);
}

TEST_F(RaftConfusedPeer, ARestoredFollowerIsRecognizedByItsRejections) {
  const Disk copy = cluster().at(3).durable;
  Commit(10);
  Restore(3, copy);
  cluster().drop = [](const Message& message) {
    return message.from == N(3) && std::holds_alternative<HeartbeatReply>(message.body);
  };
  cluster().Round(6);
  cluster().Propose(1, "later");
  ExpectRepaired(3);
}

TEST_F(RaftConfusedPeer, ARestoredFollowerGetsASnapshotIfTheLogIsGone) {
  const Disk copy = cluster().at(3).durable;
  Commit(10);
  cluster().Compact(1, I(12));
  Restore(3, copy);
  ExpectRepaired(3);
  EXPECT_GE(cluster().at(3).durable.snapshot.index, I(12));
}

TEST_F(RaftConfusedPeer, ARestoredFollowerCommitsNothingThatWasOverwritten) {
  cluster().Transfer(1, 3);
  cluster().Round(6);
  cluster().Isolate({3});
  for (int i = 0; i < 10; ++i) cluster().Propose(3, "never committed");
  const Disk copy = cluster().at(3).durable;
  cluster().Round(60);
  if (cluster().leader() != 1) cluster().Transfer(2, 1);
  cluster().Heal();
  cluster().Round(20);
  ASSERT_EQ(cluster().leader(), 1U);
  Commit(2);
  Restore(3, copy);
  ExpectRepaired(3);
}

TEST_F(RaftConfusedPeer, ALateRejectionIsNoRollback) {
  cluster().Propose(1, "overtaken");
  cluster().Propose(1, "overtaking");
  auto& network = cluster().network();
  Message overtaking = network.back();
  ASSERT_EQ(overtaking.to, N(3));
  cluster().Deliver(std::move(overtaking));
  const Message rejection = network.back();
  ASSERT_FALSE(std::get<AppendReply>(rejection.body).accepted);
  for (int i = 0; i < 5; ++i) {
    Commit(1);
    cluster().Deliver(rejection);
    EXPECT_TRUE(cluster().network().empty());
  }
  EXPECT_EQ(rollbacks(), 0U);
}

}  // namespace
}  // namespace flotilla::raft
