#include "tests/shard/replica/replica_parts.h"

namespace flotilla {
namespace {

using ReplicaInboxTest = ReplicaPartsTest;

TEST_F(ReplicaInboxTest, HandsOverEverythingInOrderAndKeepsThePolicy) {
  const Sent first = Put("a", "1");
  inbox_.Submit({first.ticket});
  inbox_.Submit({Put("b", "1").ticket});
  inbox_.AddRefusedCommit(Timestamp(5));
  inbox_.SetPolicy({.mode = ReplicationMode::kAsync, .lag_max = {}});
  const ReplicaInbox::Contents taken = inbox_.Take();
  ASSERT_EQ(taken.requests.tickets.size(), 2u);
  EXPECT_EQ(taken.requests.tickets[0].batch, first.ticket.batch);
  EXPECT_EQ(taken.refused_commits.size(), 1u);
  const ReplicaInbox::Contents again = inbox_.Take();
  EXPECT_TRUE(again.requests.tickets.empty());
  EXPECT_TRUE(again.policy.asynchronous());
}

TEST_F(ReplicaInboxTest, ALateGrantDoesNotReplaceANewerOne) {
  inbox_.Add(TimestampSequencer::Grant{.request = 2, .first = Timestamp(20)});
  inbox_.Add(TimestampSequencer::Grant{.request = 1, .first = Timestamp(10)});
  EXPECT_EQ(inbox_.Take().grant.value().request, 2u);
}

TEST_F(ReplicaInboxTest, ARemovedReplicaDoesNotSayThatTheNodeStops) {
  inbox_.SetRemoved();
  EXPECT_TRUE(inbox_.Stop().tickets.empty());
  const Sent late = Put("a", "1");
  inbox_.Submit({late.ticket});
  EXPECT_TRUE(late.FailedWith(Reason::kWrongShard));
}

TEST_F(ReplicaInboxTest, FailsWhatArrivesAfterStop) {
  inbox_.Submit({Put("a", "1").ticket});
  EXPECT_EQ(inbox_.Stop().tickets.size(), 1u);
  const Sent late = Put("b", "1"), merged = Put("c", "1");
  inbox_.Submit({late.ticket});
  EXPECT_TRUE(late.FailedWith(Reason::kNodeStopping));
  inbox_.SetMerged(true);
  inbox_.Submit({merged.ticket});
  EXPECT_TRUE(merged.FailedWith(Reason::kWrongShard));
  Status status;
  inbox_.Add(ReplicaInbox::Confirm{
      .asker = {}, .done = [&](const StatusOr<raft::Term>& term) { status = term.status(); }});
  EXPECT_EQ(ReasonOf(status), Reason::kNodeStopping);
}

}  // namespace
}  // namespace flotilla
