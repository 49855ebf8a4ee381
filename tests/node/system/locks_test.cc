// Locks that transactions take on their way, over the groups of whole nodes: who waits, for how
// long, and what becomes of locks that are lost.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "kv/format/key_codec.h"
#include "tests/node/system/locking_txns.h"

namespace flotilla {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;
using testing::HasSubstr;

class LocksTest : public LockingTxns {};

// The story of a row that all want: each reads what the one before wrote, and nobody fails.
TEST_F(LocksTest, WhoLocksItWaitsInLineAndSeesTheNewest) {
  MakeTwoShards();
  for (const char* other : {"b", "z"}) {
    PutPlain("a", "0");
    std::vector<Txn> txns;
    std::vector<Slot<Got>> reads;
    for (int i = 0; i < 4; ++i) {
      txns.push_back(Begin(i % 3));
      reads.push_back(BeginGet(txns.back(), "a"));
      if (i == 0) {
        EXPECT_FALSE(Waits(reads.back()));
      } else {
        EXPECT_TRUE(Waits(reads.back()));
      }
    }
    for (int i = 0; i < 4; ++i) {
      EXPECT_EQ(ValueOf(Wait(reads[i])), std::to_string(i));
      Put(txns[i], "a", std::to_string(i + 1));
      Put(txns[i], other, "1");
      EXPECT_EQ(CommitReason(txns[i]), "OK") << i;
    }
    EXPECT_EQ(Read("a"), "4");
  }
}

// The commit before has told the leader that it leads still, and that nobody else has written.
TEST_F(LocksTest, WhoHasWaitedIsServedWithTheCommitThatItWaitedFor) {
  MakeTwoShards();
  PutPlain("a", "0");
  const int leader = LeaderOf(GroupOf("a"));
  const Txn first = Begin(leader);
  const Txn second = Begin(leader);
  EXPECT_EQ(Lock(first, "a"), "0");
  const auto read = BeginGet(second, "a");
  EXPECT_TRUE(Waits(read));
  Put(first, "a", "1");
  const auto commit = BeginCommit(first);
  while (!commit->has_value()) world_.RunFor(std::chrono::microseconds(10));
  ASSERT_TRUE(read->has_value()) << "it asks others first";
  EXPECT_EQ(ValueOf(**read), "1");
}

// A transaction came when it began: timestamps that its group was given since then will do.
TEST_F(LocksTest, ACommitNeedsNoOracleThatWasHeardSinceItBegan) {
  MakeTwoShards();
  const GroupId group = GroupOf("a");
  const int oracle = LeaderOf(kDirectoryGroup);
  const int leader = (oracle + 1) % 3;
  if (LeaderOf(group) != leader) MoveLeader(group, leader);
  const Txn txn = Begin(leader);
  EXPECT_EQ(Lock(txn, "a"), "(none)");
  PutPlain("b", "1");
  world_.Part(leader, oracle);
  Put(txn, "a", "1");
  const MonoTime before = world_.loop().now();
  EXPECT_EQ(CommitReason(txn), "OK");
  EXPECT_LT(world_.loop().now() - before, milliseconds(20));
  const auto write = world_.Begin(leader, Puts(keyspace_, {{"b", "2"}}));
  EXPECT_TRUE(Waits(write)) << "it came later";
}

// A write that is on its way when its key is locked is seen under the lock.
TEST_F(LocksTest, ALockSeesWhatWasProposedBefore) {
  MakeTwoShards();
  PutPlain("a", "0");
  const int leader = LeaderOf(GroupOf("a"));
  bool came_between = false;
  for (int after_us = 0; after_us < 3000; after_us += 50) {
    PutPlain("a", "0");
    const Txn txn = Begin(leader);
    const auto put = world_.Begin(leader, Puts(keyspace_, {{"a", "1"}}), seconds(15));
    world_.RunFor(std::chrono::microseconds(after_us));
    came_between = came_between || !put->has_value();
    const std::string seen = Lock(txn, "a");
    Put(txn, "a", seen + "+");
    EXPECT_EQ(CommitReason(txn), "OK") << "after " << after_us << " us";
    EXPECT_TRUE(world_.Wait(put).status.ok());
    // The one that went first, the other on top.
    EXPECT_EQ(Read("a"), seen == "1" ? "1+" : "1");
  }
  EXPECT_TRUE(came_between);
}

TEST_F(LocksTest, SharedLocksGoTogether) {
  MakeTwoShards();
  PutPlain("a", "0");
  const Txn one = Begin(0);
  const Txn two = Begin(1);
  EXPECT_EQ(Lock(one, "a", kForShare), "0");
  EXPECT_EQ(Lock(two, "a", kForShare), "0");
  const Txn writer = Begin(2);
  const auto waits = BeginGet(writer, "a");
  EXPECT_TRUE(Waits(waits));
  one->RollBack();
  EXPECT_TRUE(Waits(waits));
  EXPECT_EQ(CommitReason(two), "OK");
  EXPECT_EQ(ValueOf(Wait(waits)), "0");
}

TEST_F(LocksTest, WhoWillNotWaitIsToldByWhomItIsLocked) {
  MakeTwoShards();
  PutPlain("a", "0");
  PutPlain("b", "0");
  const Txn holder = Begin(0);
  EXPECT_EQ(Lock(holder, "a"), "0");
  const Txn txn = Begin(1);
  const Got refused = Wait(BeginGet(txn, "a", kNoWait));
  EXPECT_EQ(ReasonOf(refused.status()), Reason::kLockTimeout);
  EXPECT_THAT(MessageOf(refused.status()), HasSubstr(std::to_string(holder->id().value())));
  EXPECT_EQ(Lock(txn, "a", kSkipLocked), "(skipped)");
  const MonoTime before = world_.loop().now();
  EXPECT_EQ(Lock(txn, "a", {.within = milliseconds(400)}), "LOCK_TIMEOUT");
  EXPECT_GE(world_.loop().now() - before, milliseconds(400));
  EXPECT_LE(world_.loop().now() - before, milliseconds(600));
  // It goes on without.
  EXPECT_EQ(Lock(txn, "b"), "0");
  Put(txn, "b", "1");
  EXPECT_EQ(CommitReason(txn), "OK");
}

// Workers who each take a job that nobody else has.
TEST_F(LocksTest, SkippingWhatIsLockedMakesAQueueOfJobs) {
  MakeTwoShards();
  for (int i = 0; i < 6; ++i) PutPlain("job" + std::to_string(i), "open");
  const kv::ScanRequest next{.keyspace = keyspace_, .start = "job", .end = "joc", .limit = 2};
  const Txn one = Begin(0);
  const Txn two = Begin(1);
  const Txn three = Begin(2);
  EXPECT_EQ(Rows(one, next, kSkipLocked), "job0=open job1=open ");
  EXPECT_EQ(Rows(two, next, kSkipLocked), "job2=open job3=open ");
  for (const char* job : {"job0", "job1"}) Delete(one, job);
  EXPECT_EQ(CommitReason(one), "OK");
  two->RollBack();
  ASSERT_TRUE(world_.Await([&] { return true; }, milliseconds(1)));
  EXPECT_EQ(Rows(three, next, kSkipLocked), "job2=open job3=open ");
  Delete(three, "job2");
  EXPECT_EQ(CommitReason(three), "OK");
}

// Each shard has rows for the page that the page has no room for.
TEST_F(LocksTest, WorkersWhoComeAtOnceEachGetAJobOfAHashKeyspace) {
  keyspace_ = Make({.name = "h", .partitioning = Partitioning::kHash, .shards = 4});
  constexpr int kJobs = 8;
  for (int i = 0; i < kJobs; ++i) PutPlain("job" + std::to_string(i), "open");
  for (const bool reverse : {false, true}) {
    const kv::ScanRequest next{.keyspace = keyspace_, .reverse = reverse, .limit = 1};
    std::vector<Txn> workers;
    for (int i = 0; i < kJobs; ++i) workers.push_back(Begin(i % 3));
    std::vector<Slot<StatusOr<kv::ScanPage>>> pages;
    for (const Txn& worker : workers) pages.push_back(BeginScan(worker, next, kSkipLocked));
    std::set<std::string> taken;
    for (const auto& slot : pages) {
      const StatusOr<kv::ScanPage> page = Wait(slot);
      ASSERT_TRUE(page.ok()) << page.status();
      ASSERT_EQ(page->rows.size(), 1u);
      EXPECT_EQ(page->rows[0].value, "open");
      EXPECT_TRUE(taken.insert(page->rows[0].key).second);
    }
    EXPECT_EQ(Rows(Begin(0), next, kSkipLocked), "");
    for (const Txn& worker : workers) EXPECT_EQ(CommitReason(worker), "OK");
    world_.RunFor(milliseconds(10));
  }
}

TEST_F(LocksTest, ALockingScanIgnoresTheCallersTimestamp) {
  MakeTwoShards();
  for (const char* key : {"b", "d"}) PutPlain(key, "0");
  const Txn txn = Begin(0, kPessimistic);
  Erase("d");
  EXPECT_EQ(Rows(txn, {.keyspace = keyspace_, .end = "e", .as_of = txn->start()}), "b=0 ");
}

TEST_F(LocksTest, ALockedRangeTakesNoInsertions) {
  MakeTwoShards();
  for (const char* key : {"b", "d", "f"}) PutPlain(key, "0");
  const Txn txn = Begin(0);
  EXPECT_EQ(Rows(txn, {.keyspace = keyspace_, .start = "a", .end = "e"}), "b=0 d=0 ");
  const Txn other = Begin(1, kPessimistic);
  const auto inserted = BeginWrite(other, {.keyspace = keyspace_, .key = "c", .value = "1"});
  EXPECT_TRUE(Waits(inserted));
  Put(Begin(2, kPessimistic), "f", "1");
  Put(txn, "d", "1");
  EXPECT_EQ(CommitReason(txn), "OK");
  EXPECT_TRUE(Wait(inserted).ok());
  EXPECT_EQ(CommitReason(other), "OK");
}

// Of a page with a limit no more is locked than it speaks of.
TEST_F(LocksTest, APageLocksWhatItSpeaksOf) {
  MakeTwoShards();
  for (const char* key : {"b", "d", "f"}) PutPlain(key, "0");
  const Txn txn = Begin(0);
  EXPECT_EQ(Rows(txn, {.keyspace = keyspace_, .start = "a", .limit = 2}), "b=0 d=0 ");
  EXPECT_EQ(Lock(Begin(1), "d", kNoWait), "LOCK_TIMEOUT");
  EXPECT_EQ(Lock(Begin(1), "f", kNoWait), "0");
}

TEST_F(LocksTest, AHashKeyspaceHasThemAsWell) {
  keyspace_ = Make({.name = "h", .partitioning = Partitioning::kHash, .shards = 4});
  for (int i = 0; i < 6; ++i) PutPlain("k" + std::to_string(i), "0");
  const Txn txn = Begin(0);
  EXPECT_EQ(Rows(txn, {.keyspace = keyspace_, .start = "k", .end = "k3"}), "k0=0 k1=0 k2=0 ");
  const Txn other = Begin(1);
  const auto waits = BeginGet(other, "k1");
  EXPECT_TRUE(Waits(waits));
  Put(txn, "k1", "1");
  EXPECT_EQ(CommitReason(txn), "OK");
  EXPECT_EQ(ValueOf(Wait(waits)), "1");
  EXPECT_EQ(CommitReason(other), "OK");
}

// Plain writes and optimistic commits respect locks, too.
// Some shards have locked their part of it when another refuses.
TEST_F(LocksTest, AScanThatFailedLeavesNoLocks) {
  keyspace_ = Make({.name = "h", .partitioning = Partitioning::kHash, .shards = 4});
  for (int i = 0; i < 8; ++i) PutPlain("k" + std::to_string(i), "0");
  const Txn holder = Begin(0);
  EXPECT_EQ(Lock(holder, "k1"), "0");
  const Txn txn = Begin(1);
  EXPECT_EQ(Rows(txn, {.keyspace = keyspace_}, kNoWait), "LOCK_TIMEOUT");
  txn->RollBack();
  const Txn other = Begin(2);
  for (int i = 0; i < 8; ++i) {
    const std::string key = "k" + std::to_string(i);
    EXPECT_EQ(Lock(other, key, {.within = milliseconds(100)}), i == 1 ? "LOCK_TIMEOUT" : "0");
  }
}

TEST_F(LocksTest, OthersWaitForWhatIsLocked) {
  MakeTwoShards();
  for (const char* key : {"a", "z"}) PutPlain(key, "0");
  const Txn txn = Begin(0);
  EXPECT_EQ(Lock(txn, "a"), "0");
  const auto plain = world_.Begin(1, Puts(keyspace_, {{"a", "plain"}}), seconds(10));
  const Txn optimistic = Begin(2, kv::Isolation::kReadCommitted);
  Put(optimistic, "a", "optimistic");
  Put(optimistic, "z", "optimistic");
  const auto committed = BeginCommit(optimistic);
  EXPECT_FALSE(world_.Await([&] { return plain->has_value() || committed->has_value(); },
                            milliseconds(500)));
  Put(txn, "a", "locked");
  EXPECT_EQ(CommitReason(txn), "OK");
  EXPECT_TRUE(world_.Wait(plain).status.ok());
  EXPECT_TRUE(Wait(committed).ok());
  EXPECT_EQ(Read("z"), "optimistic");
}

TEST_F(LocksTest, ADeadlockOverTwoGroupsCostsTheYoungest) {
  MakeTwoShards();
  for (const char* key : {"a", "z"}) PutPlain(key, "0");
  // They are led by different nodes.
  MoveLeader(GroupOf("a"), 0);
  MoveLeader(GroupOf("z"), 1);
  for (int round = 0; round < 3; ++round) {
    const Txn older = Begin(round);
    const Txn younger = Begin((round + 1) % 3);
    EXPECT_EQ(Lock(older, "a"), "0");
    EXPECT_EQ(Lock(younger, "z"), "0");
    const auto older_waits = BeginGet(older, "z");
    const auto younger_waits = BeginGet(younger, "a");
    const MonoTime before = world_.loop().now();
    const Got refused = Wait(younger_waits);
    EXPECT_LE(world_.loop().now() - before, milliseconds(500));
    EXPECT_EQ(ReasonOf(refused.status()), Reason::kDeadlock) << refused.status();
    for (const auto& text : {std::to_string(older->id().value()),
                             std::to_string(younger->id().value()), std::string("'z'")}) {
      EXPECT_THAT(MessageOf(refused.status()), HasSubstr(text));
    }
    EXPECT_EQ(ValueOf(Wait(older_waits)), "0");
    EXPECT_EQ(Get(younger, "a"), "DEADLOCK") << "it has ended";
    EXPECT_EQ(CommitReason(older), "OK");
  }
}

// A pessimistic one waits for what an optimistic one is committing, which waits for it.
TEST_F(LocksTest, ADeadlockWithACommitIsBroken) {
  MakeTwoShards();
  for (const char* key : {"a", "b", "z"}) PutPlain(key, "0");
  const Txn pessimistic = Begin(0);
  EXPECT_EQ(Lock(pessimistic, "a"), "0");
  const Txn optimistic = Begin(1, kv::Isolation::kReadCommitted);
  Put(optimistic, "a", "1");
  Put(optimistic, "z", "1");
  const auto committed = BeginCommit(optimistic);
  world_.RunFor(milliseconds(10));  // its intent is there
  const auto waits = BeginGet(pessimistic, "z");
  const Got got = Wait(waits);
  const StatusOr<Timestamp> end = Wait(committed);
  EXPECT_TRUE(got.ok()) << got.status();
  EXPECT_EQ(ReasonOf(end.status()), Reason::kDeadlock) << "it is the younger: " << end.status();
  EXPECT_EQ(CommitReason(pessimistic), "OK");
}

// The other way round: its anchor, and with it its record, is there already.
TEST_F(LocksTest, AVictimThatIsPreparedInPartLeavesNothing) {
  MakeTwoShards();
  const Txn older = Begin(0);
  EXPECT_EQ(Lock(older, "z"), "(none)");
  const Txn victim = Begin(1);
  for (const char* key : {"a", "z"}) Put(victim, key, "1");
  const auto committed = BeginCommit(victim);
  EXPECT_TRUE(Waits(committed, milliseconds(10)));
  EXPECT_EQ(Lock(older, "a"), "(none)");
  EXPECT_EQ(ReasonOf(Wait(committed).status()), Reason::kDeadlock);
  EXPECT_EQ(CommitReason(older), "OK");
  for (const char* key : {"a", "z"}) EXPECT_EQ(Read(key), "(none)");
}

// What was deleted has no version that would tell when.
TEST_F(LocksTest, AKeyThatWasReadAndIsGoneWhenItIsLockedIsAConflict) {
  PutPlain("a", "1");
  const Txn txn = Begin(0);
  EXPECT_EQ(Get(txn, "a"), "1");
  Erase("a");
  EXPECT_EQ(Lock(txn, "a"), "(none)");
  Put(txn, "b", "2");
  EXPECT_EQ(CommitReason(txn), "TXN_CONFLICT");
}

// Its reads are of before the deletion, of which the lock has not told.
TEST_F(LocksTest, AKeyThatWasGoneWhenItWasLockedIsNotReadAsItWas) {
  for (const char* key : {"a", "b"}) PutPlain(key, "1");
  const Txn txn = Begin(0);
  EXPECT_EQ(Get(txn, "b"), "1");
  Erase("a");
  EXPECT_EQ(Lock(txn, "a"), "(none)");
  EXPECT_EQ(Get(txn, "a"), "1");
  Put(txn, "c", "2");
  EXPECT_EQ(CommitReason(txn), "TXN_CONFLICT");
}

// At the levels that read as of one moment; whether it writes or not.
TEST_F(LocksTest, WhatWasGoneWhenItWasLockedWasGoneWhenOthersWereRead) {
  for (const bool scans : {false, true}) {
    for (const bool writes : {false, true}) {
      for (const char* key : {"a", "b"}) PutPlain(key, "1");
      const Txn txn = Begin(0, kv::Isolation::kRepeatableRead);
      EXPECT_EQ(Get(txn, "b"), "1");
      Erase("a", /*put=*/"b");
      const kv::ScanRequest range{.keyspace = keyspace_, .start = "a", .end = "b"};
      EXPECT_EQ(scans ? Rows(txn, range) : Lock(txn, "a"), scans ? "" : "(none)");
      if (writes) Put(txn, "c", "2");
      EXPECT_EQ(CommitReason(txn), "TXN_CONFLICT") << scans << writes;
    }
  }
}

// Who has locked something may be waited for, also while it reads without a lock.
TEST_F(LocksTest, AReadWithoutALockMayBePartOfADeadlock) {
  MakeTwoShards();
  for (const bool reader_is_older : {true, false}) {
    for (const char* key : {"a", "b", "z"}) PutPlain(key, "0");
    Txn writer;
    if (!reader_is_older) writer = Begin(1, kv::Isolation::kReadCommitted);
    const Txn reader = Begin(0, kv::Isolation::kReadCommitted);
    if (reader_is_older) writer = Begin(1, kv::Isolation::kReadCommitted);
    EXPECT_EQ(Lock(reader, "a"), "0");
    Put(writer, "a", "1");
    Put(writer, "z", "1");
    const auto committed = BeginCommit(writer);
    world_.RunFor(milliseconds(10));  // its intent on z is there
    const MonoTime begun = world_.loop().now();
    const std::string read = Get(reader, "z");
    EXPECT_LT(world_.loop().now() - begun, seconds(2));
    EXPECT_EQ(read, reader_is_older ? "0" : "DEADLOCK");
    if (reader_is_older) EXPECT_EQ(CommitReason(reader), "OK");
    const StatusOr<Timestamp> end = Wait(committed);
    EXPECT_EQ(ReasonOf(end.status()), reader_is_older ? Reason::kDeadlock : Reason::kNone);
  }
}

TEST_F(LocksTest, AnUpgradeByTwoIsADeadlock) {
  MakeTwoShards();
  PutPlain("a", "0");
  const Txn one = Begin(0, kPessimistic);
  const Txn two = Begin(1, kPessimistic);
  EXPECT_EQ(Get(one, "a"), "0");
  EXPECT_EQ(Get(two, "a"), "0");
  const auto first = BeginWrite(one, {.keyspace = keyspace_, .key = "a", .value = "1"});
  const auto second = BeginWrite(two, {.keyspace = keyspace_, .key = "a", .value = "2"});
  EXPECT_EQ(ReasonOf(Wait(second)), Reason::kDeadlock);
  EXPECT_TRUE(Wait(first).ok());
  EXPECT_EQ(CommitReason(one), "OK");
}

// The leader takes its locks with it. If nobody has used that, nobody is the wiser; otherwise the
// commit finds out.
TEST_F(LocksTest, ALostLockCostsARetryAtMost) {
  MakeTwoShards();
  PutPlain("a", "0");
  for (const bool overtaken : {false, true}) {
    for (const kv::Isolation level :
         {kv::Isolation::kReadCommitted, kv::Isolation::kSerializable}) {
      const std::string before = Read("a");
      const Txn txn = Begin(0, TxnOptions{.isolation = level, .locking = Locking::kPessimistic});
      EXPECT_EQ(Lock(txn, "a"), before);
      const GroupId group = GroupOf("a");
      MoveLeader(group, (LeaderOf(group) + 1) % 3);
      if (overtaken) PutPlain("a", "overtaken");
      Put(txn, "b", "1");
      EXPECT_EQ(CommitReason(txn), overtaken ? "TXN_CONFLICT" : "OK");
    }
  }
}

// Another lock moves the reads' timestamp beyond what has changed since the first was lost.
TEST_F(LocksTest, ALostRangeIsNoticedThoughItIsReadAgain) {
  MakeTwoShards();
  PutPlain("a", "0");
  const kv::ScanRequest all{.keyspace = keyspace_, .start = "a", .end = "c"};
  const Txn txn = Begin(0);
  EXPECT_EQ(Rows(txn, all, kForShare), "a=0 ");
  const GroupId group = GroupOf("a");
  MoveLeader(group, (LeaderOf(group) + 1) % 3);
  PutPlain("a", "overtaken");
  PutPlain("z", "0");
  EXPECT_EQ(Lock(txn, "z"), "0");
  auto again = std::make_shared<std::optional<StatusOr<kv::ScanPage>>>();
  txn->Scan(all, std::nullopt, Soon(),
            [again](StatusOr<kv::ScanPage> page) { *again = std::move(page); });
  EXPECT_EQ(Wait(again)->rows.front().value, "overtaken");
  Put(txn, "z", "1");
  EXPECT_EQ(CommitReason(txn), "TXN_CONFLICT");
}

TEST_F(LocksTest, WhoWaitsFollowsTheLeader) {
  MakeTwoShards();
  PutPlain("a", "0");
  const Txn holder = Begin(0);
  EXPECT_EQ(Lock(holder, "a"), "0");
  const Txn txn = Begin(1);
  const auto waits = BeginGet(txn, "a");
  EXPECT_TRUE(Waits(waits));
  const GroupId group = GroupOf("a");
  MoveLeader(group, (LeaderOf(group) + 1) % 3);
  EXPECT_EQ(ValueOf(Wait(waits)), "0");
  Put(txn, "a", "1");
  EXPECT_EQ(CommitReason(txn), "OK");
  Put(holder, "a", "2");
  EXPECT_EQ(CommitReason(holder), "TXN_CONFLICT");
}

// Nobody lets go of them; they go when their transactions are found to be no more.
TEST_F(LocksTest, LocksOfADeadCoordinatorGo) {
  MakeTwoShards();
  PutPlain("a", "0");
  const int leader = LeaderOf(GroupOf("a"));
  const int coordinator = (leader + 1) % 3;
  const Txn lost = Begin(coordinator);
  EXPECT_EQ(Lock(lost, "a"), "0");
  world_.cluster().Kill(coordinator);
  const Txn txn = Begin(leader);
  auto slot = std::make_shared<std::optional<Got>>();
  txn->Get(keyspace_, {"a"}, kForUpdate, Soon(seconds(20)),
           [slot](Got got) { *slot = std::move(got); });
  EXPECT_EQ(ValueOf(Wait(slot)), "0");
  Put(txn, "a", "1");
  EXPECT_EQ(CommitReason(txn), "OK");
}

// Between two answers that did not come nobody may have asked it anything.
TEST_F(LocksTest, ACoordinatorThatWasSilentOnceIsNotTakenForDeadLater) {
  PutPlain("a", "0");
  const int leader = LeaderOf(GroupOf("a"));
  const int coordinator = (leader + 1) % 3;
  for (int round = 0; round < 2; ++round, world_.RunFor(seconds(20))) {
    const Txn txn = Begin(coordinator);
    EXPECT_EQ(Lock(txn, "a"), "0");
    world_.RunFor(seconds(6));
    world_.network().Cut(NodeWorld::IdOf(leader), NodeWorld::IdOf(coordinator));
    world_.RunFor(milliseconds(3'500));  // it is asked every 3 s
    world_.network().HealAll();
    world_.RunFor(seconds(1));
    EXPECT_EQ(Lock(Begin(leader), "a", kNoWait), "LOCK_TIMEOUT") << round;
  }
}

TEST_F(LocksTest, ALongTransactionKeepsItsLocksWithoutAWordFromItsClient) {
  MakeTwoShards();
  TxnOptions options;
  options.timeout = seconds(300);
  const Txn txn = Begin((LeaderOf(GroupOf("a")) + 1) % 3, options);
  for (const char* key : {"a", "z"}) EXPECT_EQ(Lock(txn, key), "(none)");
  world_.RunFor(seconds(120));
  for (const char* key : {"a", "z"}) {
    EXPECT_EQ(Lock(Begin(0), key, kNoWait), "LOCK_TIMEOUT");
    Put(txn, key, "1");
  }
  EXPECT_EQ(CommitReason(txn), "OK");
}

// Snapshot isolation: what is locked after the first read must not be newer than it.
TEST_F(LocksTest, ALockFindsOutThatTheSnapshotIsOld) {
  MakeTwoShards();
  for (const char* key : {"a", "z"}) PutPlain(key, "0");
  const Txn late = Begin(0, kv::Isolation::kRepeatableRead);
  EXPECT_EQ(Get(late, "z"), "0");
  const Txn early = Begin(0, kv::Isolation::kRepeatableRead);
  PutPlain("a", "1");
  EXPECT_EQ(Lock(late, "a"), "TXN_CONFLICT");
  EXPECT_EQ(Lock(early, "a"), "1");
  EXPECT_EQ(Get(early, "z"), "0");
  Put(early, "z", "1");
  EXPECT_EQ(CommitReason(early), "OK");
}

TEST_F(LocksTest, ReadsAfterALockSeeItsMoment) {
  MakeTwoShards();
  for (const char* key : {"a", "z"}) PutPlain(key, "0");
  const Txn txn = Begin(0, kv::Isolation::kRepeatableRead);
  const Txn both = Begin(1);
  Put(both, "a", "1");
  Put(both, "z", "1");
  EXPECT_EQ(CommitReason(both), "OK");
  EXPECT_EQ(Lock(txn, "a"), "1");
  EXPECT_EQ(Get(txn, "z"), "1");
  EXPECT_EQ(CommitReason(txn), "OK");
}

// A serializable one that has locked all that it read, and written nothing, is of one moment, too.
TEST_F(LocksTest, ReadsUnderLostLocksAreFoundOut) {
  MakeTwoShards();
  for (const char* key : {"a", "z"}) PutPlain(key, "0");
  const Txn txn = Begin(0, kPessimistic);
  EXPECT_EQ(Get(txn, "a"), "0");
  const GroupId group = GroupOf("a");
  MoveLeader(group, (LeaderOf(group) + 1) % 3);
  const Txn both = Begin(1);
  Put(both, "a", "1");
  Put(both, "z", "1");
  EXPECT_EQ(CommitReason(both), "OK");
  EXPECT_EQ(Get(txn, "z"), "1");
  EXPECT_EQ(CommitReason(txn), "TXN_CONFLICT");
}

TEST_F(LocksTest, ASplitTakesWaitingOnesAlong) {
  MakeTwoShards();
  for (const char* key : {"a", "k"}) PutPlain(key, "0");
  const Txn holder = Begin(0);
  EXPECT_EQ(Lock(holder, "k"), "0");
  const Txn txn = Begin(1);
  const auto waits = BeginGet(txn, "k");
  EXPECT_TRUE(Waits(waits));
  const DirectoryAnswer split =
      Change(0, SplitCall{.group = GroupOf("k"), .key = kv::EncodeKey(keyspace_, "g")});
  ASSERT_TRUE(split.status.ok()) << split.status;
  EXPECT_EQ(AwaitJob(0, split.job)->state, JobState::kDone);
  // Its lock has stayed behind; but its commit finds that out.
  EXPECT_EQ(ValueOf(Wait(waits)), "0");
  Put(txn, "k", "1");
  EXPECT_EQ(CommitReason(txn), "OK");
  Put(holder, "k", "2");
  EXPECT_EQ(CommitReason(holder), "TXN_CONFLICT");
}

TEST_F(LocksTest, RollingBackLetsGoOfEverything) {
  MakeTwoShards();
  for (const char* key : {"a", "z"}) PutPlain(key, "0");
  const Txn txn = Begin(0, kPessimistic);
  Put(txn, "a", "1");
  Put(txn, "z", "1");
  const Txn other = Begin(1);
  const auto one = BeginGet(other, "a");
  const auto two = BeginGet(other, "z");
  EXPECT_TRUE(Waits(one));
  ASSERT_TRUE(world_.node(0).transactions().Abort(txn->id()).ok());
  EXPECT_EQ(ValueOf(Wait(one)), "0");
  EXPECT_EQ(ValueOf(Wait(two)), "0");
}

}  // namespace
}  // namespace flotilla
