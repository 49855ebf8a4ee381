// Transactions that lock a key whose last writer is yet to be committed, and see what he writes:
// TxnOptions::early_reads.

#include <gtest/gtest.h>

#include <chrono>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "tests/node/system/locking_txns.h"

namespace flotilla {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

const TxnOptions kEarly{.locking = Locking::kPessimistic, .early_reads = true};

// Four nodes, of which one has no replica of the keys: whoever works there hears from their leader
// although that hears from no other replica.
class EarlyReads : public LockingTxns {
 public:
  EarlyReads() : LockingTxns(4) {}

  // `first` has locked "a" where its group is led; what else comes from a node without a replica.
  void LockFirst() {
    MakeTwoShards();
    PutPlain("a", "0");
    group_ = GroupOf("a");
    leader_ = LeaderOf(group_);
    const ShardDescriptor shard = *world_.node(0).DirectoryView()->Find(group_);
    for (int i = 0; i < 4; ++i) {
      const bool member = shard.Has(world_.IdentityOf(i));
      if (member && i != leader_) followers_.push_back(i);
      if (!member) outside_ = i;
    }
    ASSERT_EQ(followers_.size(), 2u);
    first_ = Begin(leader_);
    EXPECT_EQ(Lock(first_, "a"), "0");
    PutPlain("b", "0");  // for a timestamp that its commit may have
  }
  // Its followers do not hear of it.
  Slot<StatusOr<Timestamp>> CommitUnheard(const std::string& value) {
    for (const int follower : followers_) world_.Part(leader_, follower);
    Put(first_, "a", value);
    return BeginCommit(first_);
  }
  std::string Confirm(const Txn& txn) {
    auto slot = std::make_shared<std::optional<Status>>();
    txn->ConfirmAndRollBack(Soon(), [slot](Status status) { *slot = std::move(status); });
    const Status confirmed = Wait(slot);
    return confirmed.ok() ? "OK" : std::string(InfoOf(ReasonOf(confirmed)).name);
  }

  GroupId group_;
  int leader_ = 0;
  int outside_ = 0;
  std::vector<int> followers_;
  Txn first_;
};

TEST_F(EarlyReads, WhoIsNextSeesWhatIsBeingCommitted) {
  LockFirst();
  const Txn second = Begin(outside_, kEarly);
  const Txn third = Begin(outside_, kPessimistic);
  const auto early = BeginGet(second, "a");
  EXPECT_TRUE(Waits(early));
  const auto late = BeginGet(third, "a");
  EXPECT_TRUE(Waits(late));
  const auto commit = CommitUnheard("1");
  EXPECT_FALSE(Waits(early, milliseconds(20)));
  EXPECT_EQ(ValueOf(**early), "1");
  EXPECT_FALSE(commit->has_value());
  EXPECT_FALSE(late->has_value());
  world_.network().HealAll();
  EXPECT_TRUE(Wait(commit).ok());
  Put(second, "a", "2");
  EXPECT_EQ(CommitReason(second), "OK");
  EXPECT_EQ(ValueOf(Wait(late)), "2");
}

// One that comes when nobody waits any more.
TEST_F(EarlyReads, WhoComesLaterSeesItToo) {
  LockFirst();
  const Txn second = Begin(outside_, kEarly);
  const auto commit = CommitUnheard("1");
  EXPECT_TRUE(Waits(commit, milliseconds(20)));
  EXPECT_EQ(Lock(second, "a"), "1");
  EXPECT_FALSE(commit->has_value());
  world_.network().HealAll();
  EXPECT_TRUE(Wait(commit).ok());
  Put(second, "b", "2");
  EXPECT_EQ(Confirm(second), "OK");
  EXPECT_EQ(Read("a") + Read("b"), "10");
}

TEST_F(EarlyReads, WhoHasSeenWhatCameToNothingIsTold) {
  LockFirst();
  std::vector<Txn> txns;
  std::vector<Slot<Got>> reads;
  for (int i = 0; i < 3; ++i) {
    txns.push_back(Begin(outside_, kEarly));
    reads.push_back(BeginGet(txns.back(), "a", kForShare));
    EXPECT_TRUE(Waits(reads.back(), milliseconds(10)));
  }
  const auto commit = CommitUnheard("1");
  for (const auto& read : reads) EXPECT_EQ(ValueOf(Wait(read)), "1");
  EXPECT_FALSE(commit->has_value());
  world_.AwaitLeader(leader_, group_);
  world_.network().HealAll();
  PutPlain("a", "other");
  Put(txns[0], "b", "1");
  EXPECT_EQ(CommitReason(txns[0]), "TXN_CONFLICT");
  EXPECT_EQ(CommitReason(txns[1]), "TXN_CONFLICT");
  EXPECT_EQ(Confirm(txns[2]), "TXN_CONFLICT");
  EXPECT_EQ(Read("b"), "0");
}

// Else whoever comes next would see it from him, and hand it on in his turn, for as long as
// somebody waits.
TEST_F(EarlyReads, OneRefusalIsNotHandedOn) {
  LockFirst();
  kv::CommandView brief{.keyspace = keyspace_, .session = {}, .ops = {}};
  brief.ops.push_back({.key = "brief", .value = "0", .ttl_ms = 100});
  EXPECT_TRUE(Ask(leader_, WriteCall{.command = Bytes(kv::EncodeCommand(brief))}).status.ok());
  EXPECT_EQ(Lock(first_, "brief"), "0");
  world_.RunFor(milliseconds(200));  // it expires, so that the commit will be refused
  std::vector<Txn> txns;
  std::vector<Slot<Got>> reads;
  for (int i = 0; i < 3; ++i) {
    txns.push_back(Begin(leader_, kEarly));
    reads.push_back(BeginGet(txns.back(), "a"));
    EXPECT_TRUE(Waits(reads.back(), milliseconds(10)));
  }
  Put(first_, "a", "1");
  EXPECT_EQ(CommitReason(first_), "TXN_CONFLICT");
  EXPECT_EQ(ValueOf(Wait(reads[0])), "1");
  Put(txns[0], "a", "2");
  EXPECT_EQ(CommitReason(txns[0]), "TXN_CONFLICT");
  for (const int next : {1, 2}) {
    EXPECT_EQ(ValueOf(Wait(reads[next])), next == 1 ? "0" : "3");
    Put(txns[next], "a", "3");
    EXPECT_EQ(CommitReason(txns[next]), "OK");
  }
}

// Nothing that they do looks at it again.
TEST_F(EarlyReads, LowerLevelsWait) {
  LockFirst();
  const Txn second = Begin(outside_, TxnOptions{.isolation = kv::Isolation::kReadCommitted,
                                                .locking = Locking::kPessimistic,
                                                .early_reads = true});
  const auto read = BeginGet(second, "a");
  EXPECT_TRUE(Waits(read));
  const auto commit = CommitUnheard("1");
  EXPECT_TRUE(Waits(read, milliseconds(20)));
  world_.network().HealAll();
  EXPECT_TRUE(Wait(commit).ok());
  EXPECT_EQ(ValueOf(Wait(read)), "1");
}

// Somebody else's lock in the store, which no read minds, puts the commit off; what it has locked
// stays locked.
TEST_F(EarlyReads, ACommitThatIsPutOffKeepsItsLocks) {
  MakeTwoShards();
  for (const char* key : {"a", "b", "z"}) PutPlain(key, "0");
  const int leader = LeaderOf(GroupOf("a"));
  for (int write_after = 0; write_after < 3000; write_after += 200) {
    const Txn reader = Begin(leader);
    const Txn writer = Begin(leader, kPessimistic);
    Get(reader, "a");
    Put(reader, "z", "1");
    EXPECT_EQ(CommitReason(reader), "OK");  // what it has read is locked for a while
    Lock(writer, "a");
    Lock(writer, "b");
    Put(writer, "a", "1");
    Put(writer, "b", "1");
    const auto commit = BeginCommit(writer);
    world_.RunFor(std::chrono::microseconds(write_after));
    const auto put = world_.Begin(leader, Puts(keyspace_, {{"b", "2"}}));
    EXPECT_TRUE(Wait(commit).ok()) << write_after;
    EXPECT_TRUE(world_.Wait(put).status.ok());
    EXPECT_EQ(Read("a") + Read("b"), "12");
  }
}

}  // namespace
}  // namespace flotilla
