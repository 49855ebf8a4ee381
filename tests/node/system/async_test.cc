// Keyspaces that replicate asynchronously, on whole nodes: what is answered without a quorum, and
// what is not.

#include <gtest/gtest.h>

#include <algorithm>
#include <set>
#include <string>
#include <vector>

#include "shard/datadir/identity.h"
#include "tests/node/system/transacting.h"

namespace flotilla {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

class Asynchronous : public Transacting {
 protected:
  explicit Asynchronous(const NodeOptions& options = ByHand(), int nodes = 3)
      : Transacting(options, nodes) {}
  using Transacting::Put;

  // One shard, or two; led, and ahead already.
  void MakeLoose(const LagBound& bound, std::vector<std::string> split_keys = {}) {
    keyspace_ = Make({.name = "loose",
                      .split_keys = std::move(split_keys),
                      .replication = {.mode = ReplicationMode::kAsync, .lag_max = bound}});
    PutPlain("a", "0");
    PutPlain("z", "0");
    world_.RunFor(seconds(2));
    leader_ = world_.AwaitLeader(-1, GroupOf("a"));
  }
  GroupId GroupOf(const std::string& key) {
    image_ = world_.node(0).DirectoryView();
    return image_->Locate(kv::EncodeKey(keyspace_, key))->group;
  }
  NodeWorld::Answer BeginPut(int node, const std::string& key, const std::string& value,
                             Duration within = seconds(2)) {
    return world_.Begin(node, Puts(keyspace_, {{key, value}}), within);
  }
  std::string Put(int node, const std::string& key, const std::string& value) {
    const GatewayAnswer answer = world_.Wait(BeginPut(node, key, value));
    return answer.status.ok() ? "OK" : std::string(InfoOf(ReasonOf(answer.status)).name);
  }
  // Expires after so long.
  GatewayAnswer PutFor(Duration ttl, int node, const std::string& key, const std::string& value) {
    kv::CommandView command{.keyspace = keyspace_, .session = {}, .ops = {}};
    const auto ttl_ms = std::chrono::duration_cast<milliseconds>(ttl).count();
    command.ops.push_back(
        {.key = key, .value = value, .ttl_ms = static_cast<std::uint64_t>(ttl_ms)});
    return Ask(node, WriteCall{.command = Bytes(kv::EncodeCommand(command))});
  }
  void Lead(GroupId group, int node) {
    const int before = world_.AwaitLeader(-1, group);
    if (before == node) return;
    world_.node(before).TransferLeadership(group, world_.IdentityOf(node), Soon(),
                                           [](const StatusOr<NodeId>&) {});
    EXPECT_TRUE(world_.Await([&] { return world_.node(node).Leads(group); }));
  }
  void CrashOthers(int but) {
    for (int node = 0; node < 3; ++node) {
      if (node != but) world_.cluster().Crash(node);
    }
  }
  void StartOthers(int but) {
    for (int node = 0; node < 3; ++node) {
      if (node != but) ASSERT_TRUE(world_.cluster().Start(node));
    }
  }

  // Files of lost writes on the node.
  std::size_t Kept(int node) {
    std::vector<std::string> names;
    world_.cluster()
        .disk(node)
        .GetChildren("/data/lost-writes", {}, &names, nullptr)
        .PermitUncheckedError();
    std::erase_if(names,
                  [](const std::string& name) { return name.starts_with(kNewerReleaseMarker); });
    return names.size();
  }

  // Lost writes on all nodes.
  std::uint64_t KeptWrites() {
    auto listing = std::make_shared<std::optional<LostListing>>();
    world_.node(leader_).ListLostWrites(
        Soon(), [listing](LostListing found) { *listing = std::move(found); });
    std::uint64_t writes = 0;
    for (const auto& [node, suffix] : Wait(listing).found) writes += suffix.writes;
    return writes;
  }

  int leader_ = 0;
};

// Not even timestamps can be had then, for the directory has no quorum either.
TEST_F(Asynchronous, WritesAndReadsGoOnWithoutAnyFollower) {
  MakeLoose({.time = {}, .bytes = 0});
  ASSERT_TRUE(PutFor(seconds(1), leader_, "brief", "1").status.ok());
  CrashOthers(leader_);
  for (int i = 1; i <= 170; ++i) {
    ASSERT_EQ(Put(leader_, "a", std::to_string(i)), "OK") << i;
    world_.RunFor(milliseconds(30));
  }
  EXPECT_EQ(Read("a", leader_), "170");
  StartOthers(leader_);
  ASSERT_TRUE(world_.Await([&] { return world_.AllReady(); }));
  EXPECT_EQ(Read("a", (leader_ + 1) % 3), "170");
  EXPECT_TRUE(world_.Await([&] { return Read("brief", leader_) == "(none)"; }));
}

// The parameter: each shard was made so on its own, in a keyspace that is not.
class AsynchronousShards : public Asynchronous, public testing::WithParamInterface<bool> {};
INSTANTIATE_TEST_SUITE_P(OnTheirOwn, AsynchronousShards, testing::Bool());

// The oracle has yet to come to their leader's timestamps, or cannot be asked at all.
TEST_P(AsynchronousShards, ScansAndBatchGetsOverSeveralGoOnWithoutAnyFollower) {
  const ReplicationMode mode = GetParam() ? ReplicationMode::kSync : ReplicationMode::kAsync;
  keyspace_ = Make({.name = "hashed",
                    .partitioning = Partitioning::kHash,
                    .shards = 2,
                    .replication = {.mode = mode, .lag_max = {.bytes = 0}}});
  for (int i = 0; i < 10; ++i) PutPlain(std::to_string(i), "0");
  leader_ = world_.AwaitLeader(-1, kDirectoryGroup);
  std::set<GroupId> groups;
  for (const auto& [group, shard] : world_.node(0).DirectoryView()->shards()) {
    if (shard.keyspace == keyspace_) groups.insert(group);
  }
  ASSERT_EQ(groups.size(), 2u);
  for (const GroupId group : groups) {
    Lead(group, leader_);
    if (!GetParam()) continue;
    const ReplicationChange change{.mode = ReplicationMode::kAsync};
    ASSERT_TRUE(Change(leader_, SetReplicationCall{.group = group, .change = change}).status.ok());
  }
  world_.RunFor(seconds(2));
  CrashOthers(leader_);
  for (int i = 0; i < 10; ++i) ASSERT_EQ(Put(leader_, std::to_string(i), "1"), "OK");
  const GatewayAnswer answer = Ask(leader_, ScanCall{.request = {.keyspace = keyspace_}});
  ASSERT_TRUE(answer.status.ok()) << answer.status;
  const auto& rows = std::get<kv::ScanPage>(answer.result).rows;
  EXPECT_EQ(rows.size(), 10u);
  for (const kv::ScanRow& row : rows) EXPECT_EQ(row.value, "1") << row.key;
  BatchGetCall gets{.keyspace = keyspace_, .keys = {}};
  for (const kv::ScanRow& row : rows) gets.keys.push_back(row.key);
  const GatewayAnswer got = Ask(leader_, gets);
  ASSERT_TRUE(got.status.ok()) << got.status;
  for (const auto& one : std::get<std::vector<kv::GetResult>>(got.result))
    EXPECT_EQ(one.value, "1");
}

// It has gone on without the oracle, and then nobody wrote for long.
TEST_F(Asynchronous, WhatIsWrittenAfterAnOutageLivesForItsTime) {
  MakeLoose({.time = {}, .bytes = 0});
  const int oracle = world_.AwaitLeader(-1, kDirectoryGroup);
  leader_ = (oracle + 1) % 3;
  Lead(GroupOf("a"), leader_);
  world_.RunFor(seconds(2));
  world_.Part(leader_, oracle);
  EXPECT_EQ(Put(leader_, "a", "1"), "OK");
  world_.RunFor(seconds(3));
  world_.network().HealAll();
  world_.RunFor(seconds(60));
  ASSERT_TRUE(PutFor(seconds(10), leader_, "brief", "1").status.ok());
  world_.RunFor(seconds(1));
  EXPECT_EQ(Read("brief", leader_), "1");
  world_.RunFor(seconds(10));
  EXPECT_EQ(Read("brief", leader_), "(none)");
}

class Asleep : public Asynchronous {
 protected:
  Asleep() : Asynchronous(Sleepy()) {}
  static NodeOptions Sleepy() {
    NodeOptions options = ByHand();
    options.quiesce_after = milliseconds(300);
    return options;
  }
};

// Nobody has written since it leads, and then there is nobody left to ask for timestamps.
TEST_F(Asleep, ALeaderThatSleptGoesOnAloneAsWell) {
  MakeLoose({.time = {}, .bytes = 0});
  const GroupId group = GroupOf("a");
  world_.cluster().Crash(leader_);
  leader_ = world_.AwaitLeader(leader_, group);
  world_.RunFor(seconds(8));
  for (int node = 0; node < 3; ++node) {
    if (node != leader_ && world_.cluster().running(node)) world_.cluster().Kill(node);
  }
  world_.RunFor(seconds(2));
  EXPECT_EQ(Put(leader_, "a", "1"), "OK");
  EXPECT_EQ(Read("a", leader_), "1");
}

TEST_F(Asynchronous, AtTheBoundWritesAreRefused) {
  MakeLoose({.time = {}, .bytes = 0, .entries = 5, .refuse = true});
  CrashOthers(leader_);
  int answered = 0;
  while (Put(leader_, "a", std::to_string(answered)) == "OK") ASSERT_LT(++answered, 10);
  EXPECT_EQ(answered, 5);
  EXPECT_EQ(ReasonOf(world_.Wait(BeginPut(leader_, "a", "x")).status), Reason::kLagBoundReached);
  StartOthers(leader_);
  EXPECT_TRUE(world_.Await([&] { return Put(leader_, "a", "on") == "OK"; }));
}

TEST_F(Asynchronous, OrTheyWait) {
  MakeLoose({.time = milliseconds(300), .bytes = 0});
  CrashOthers(leader_);
  ASSERT_EQ(Put(leader_, "a", "1"), "OK");
  world_.RunFor(milliseconds(300));
  const NodeWorld::Answer waits = BeginPut(leader_, "a", "2", seconds(20));
  world_.RunFor(seconds(1));
  EXPECT_FALSE(waits->has_value());
  StartOthers(leader_);
  EXPECT_TRUE(world_.Wait(waits).status.ok());
}

TEST_F(Asynchronous, HoweverManyWaitTogether) {
  MakeLoose({.time = {}, .bytes = 0, .entries = 1});
  CrashOthers(leader_);
  const std::string value(600 << 10, 'v');  // no two fit into one entry
  std::vector<NodeWorld::Answer> puts;
  for (int i = 0; i < 5; ++i) puts.push_back(BeginPut(leader_, "a", value, seconds(20)));
  world_.RunFor(seconds(1));
  EXPECT_EQ(std::ranges::count_if(puts, [](const auto& put) { return put->has_value(); }), 1);
  StartOthers(leader_);
  for (const NodeWorld::Answer& put : puts) EXPECT_TRUE(world_.Wait(put).status.ok());
}

class AsynchronousInLittleRoom : public Asynchronous {
 protected:
  AsynchronousInLittleRoom() : Asynchronous(Narrow()) {}
  static NodeOptions Narrow() {
    NodeOptions options = ByHand();
    options.admitted_bytes_max = 64 << 10;
    return options;
  }
};

TEST_F(AsynchronousInLittleRoom, ThoseThatHaveWaitedInVainTakeNone) {
  MakeLoose({.time = milliseconds(300), .bytes = 0});
  CrashOthers(leader_);
  ASSERT_EQ(Put(leader_, "a", "1"), "OK");
  world_.RunFor(milliseconds(300));
  const std::string value(8 << 10, 'v');
  for (int i = 0; i < 30; ++i) {
    const NodeWorld::Answer late = BeginPut(leader_, "a", value, milliseconds(50));
    EXPECT_EQ(ReasonOf(world_.Wait(late).status), Reason::kDeadlineExceeded) << i;
    world_.RunFor(milliseconds(100));
  }
  EXPECT_EQ(Read("a", leader_), "1");
  StartOthers(leader_);
  EXPECT_TRUE(world_.Await([&] { return Put(leader_, "a", "2") == "OK"; }));
}

TEST_F(Asynchronous, WhatWasLostWithALeaderIsKeptOnItsNode) {
  MakeLoose({.time = {}, .bytes = 0});
  const GroupId group = GroupOf("a");
  world_.CutOff(leader_);
  ASSERT_EQ(Put(leader_, "a", "lost"), "OK");
  const int next = world_.AwaitLeader(leader_, group);
  ASSERT_EQ(Put(next, "b", "new"), "OK");
  world_.network().HealAll();
  ASSERT_TRUE(world_.Await([&] { return !world_.node(leader_).Leads(group); }));
  world_.RunFor(seconds(2));
  EXPECT_EQ(Read("a", leader_), "0");
  EXPECT_EQ(Kept(leader_), 1u);
}

// Others went on without it, and it is not to follow them: nobody will say what they never had.
TEST_F(Asynchronous, NorIsItLostWithAReplicaThatGoesHoweverMuchItIs) {
  MakeLoose({.time = {}, .bytes = 0});
  const GroupId group = GroupOf("a");
  const NodeId old = world_.IdentityOf(leader_);
  world_.CutOff(leader_);
  constexpr std::uint64_t kCount = 30;
  const std::string value(600 << 10, 'v');
  for (std::uint64_t i = 0; i < kCount; ++i) ASSERT_EQ(Put(leader_, "a", value), "OK");
  const int next = world_.AwaitLeader(leader_, group);
  auto removed = std::make_shared<std::optional<Status>>();
  world_.node(next).RemoveReplica(group, old, Soon(),
                                  [removed](Status status) { *removed = std::move(status); });
  ASSERT_TRUE(Wait(removed).ok());
  world_.network().HealAll();
  ASSERT_TRUE(world_.Await([&] { return KeptWrites() == kCount; }));
  EXPECT_EQ(Kept(leader_), 2u) << "it is never read as a whole";
  EXPECT_EQ(Read("a", next), "0");
}

// Having gone on without the oracle for a while, its own timestamps lie below those of the shard
// that it takes in.
TEST_F(Asynchronous, AShardThatTakesInAnotherAsksTheOracleAnew) {
  MakeLoose({.time = {}, .bytes = 0}, {"m"});
  const int oracle = world_.AwaitLeader(-1, kDirectoryGroup);
  const int other = (oracle + 1) % 3;
  Lead(GroupOf("a"), other);
  Lead(GroupOf("z"), oracle);
  world_.RunFor(seconds(2));
  world_.Part(other, oracle);
  for (int i = 0; i < 100; ++i) {
    EXPECT_EQ(Put(other, "a", "1"), "OK");
    world_.RunFor(milliseconds(1));
  }
  world_.network().HealAll();
  const DirectoryAnswer merge = Change(oracle, MergeCall{.left = GroupOf("a")});
  ASSERT_TRUE(merge.status.ok()) << merge.status;
  for (int i = 0; ShardsOf(oracle, keyspace_) == 2; ++i) {
    ASSERT_LT(i, 10'000);
    const NodeWorld::Answer right = BeginPut(oracle, "z", "1", seconds(10));
    EXPECT_TRUE(world_.Wait(BeginPut(other, "a", "1", seconds(10))).status.ok());
    EXPECT_TRUE(world_.Wait(right).status.ok());
    ASSERT_EQ(world_.cluster().failure(), "");
  }
}

TEST_F(Asynchronous, AWatchGetsAWriteOnlyOnceAMajorityHasIt) {
  MakeLoose({.time = {}, .bytes = 0});
  const Timestamp before = world_.Wait(BeginPut(leader_, "a", "1")).origin.timestamp;
  world_.RunFor(milliseconds(100));
  CrashOthers(leader_);
  ASSERT_EQ(Put(leader_, "a", "2"), "OK");
  const kv::ChangesRequest tail{.start = kv::EncodeKey(keyspace_, "a"),
                                .end = kv::EncodeKey(keyspace_, "b"),
                                .after = before};
  const auto read = world_.Begin(leader_, ChangesCall{tail}, seconds(20));
  world_.RunFor(seconds(1));
  EXPECT_FALSE(read->has_value());
  StartOthers(leader_);
  const GatewayAnswer answer = world_.Wait(read);
  ASSERT_TRUE(answer.status.ok()) << answer.status;
  const auto& changes = std::get<kv::ChangesPage>(answer.result).changes;
  ASSERT_EQ(changes.size(), 1u);
  EXPECT_EQ(changes[0].value, "2");
}

// Of two groups: nobody would know what to do with half of it.
TEST_F(Asynchronous, ATransactionIsToldNothingThatMayBeLost) {
  MakeLoose({.time = {}, .bytes = 0}, {"m"});
  const Txn txn = Begin(leader_);
  Put(txn, "a", "1");
  Put(txn, "z", "1");
  world_.CutOff(leader_);
  const auto end = BeginCommit(txn);
  world_.RunFor(seconds(1));
  if (end->has_value()) EXPECT_FALSE((*end)->ok());
  world_.network().HealAll();
  Wait(end).status().IgnoreError();
  world_.RunFor(seconds(8));
  EXPECT_EQ(Read("a"), Read("z"));
}

TEST_F(Asynchronous, ACommitWaitsForAMajorityAndAPlainWriteDoesNot) {
  MakeLoose({.time = {}, .bytes = 0});
  const Txn txn = Begin(leader_);
  Put(txn, "a", "1");
  for (int node = 0; node < 3; ++node) {
    if (node != leader_) world_.cluster().SetSyncTime(node, milliseconds(100));
  }
  const auto end = BeginCommit(txn);
  EXPECT_EQ(Put(leader_, "b", "1"), "OK");
  world_.RunFor(milliseconds(50));
  EXPECT_FALSE(end->has_value());
  EXPECT_TRUE(Wait(end).ok());
}

class AsynchronousAmongFive : public Asynchronous {
 protected:
  AsynchronousAmongFive() : Asynchronous(ByHand(), 5) {}
};

// A node that is none of the shard's still reaches its leader, whose followers do not.
TEST_F(AsynchronousAmongFive, NorDoesItReadWhatMayBeLost) {
  MakeLoose({.time = {}, .bytes = 0});
  const GroupId group = GroupOf("a");
  const std::set<NodeId> voters = image_->Find(group)->voters;
  const int oracle = world_.AwaitLeader(-1, kDirectoryGroup);
  int asker = 0;
  while (voters.contains(world_.IdentityOf(asker))) ++asker;
  leader_ = 0;
  while (leader_ == oracle || !voters.contains(world_.IdentityOf(leader_))) ++leader_;
  Lead(group, leader_);
  EXPECT_EQ(Put(leader_, "a", "1"), "OK");
  for (const Locking locking : {Locking::kOptimistic, Locking::kPessimistic}) {
    EXPECT_EQ(Get(Begin(asker, TxnOptions{.locking = locking}), "a"), "1");
  }
  world_.RunFor(seconds(2));
  for (int node = 0; node < 5; ++node) {
    if (node != asker) world_.Part(leader_, node);
  }
  ASSERT_EQ(Put(leader_, "a", "lost"), "OK");
  EXPECT_EQ(Read("a", asker), "lost");
  const Txn optimistic = Begin(asker);
  const Txn pessimistic = Begin(asker, TxnOptions{.locking = Locking::kPessimistic});
  EXPECT_NE(Get(optimistic, "a"), "lost");
  EXPECT_NE(Get(pessimistic, "a"), "lost");
  world_.network().HealAll();
  EXPECT_TRUE(world_.Await([&] { return Get(Begin(asker), "a") == "1"; }));
}

}  // namespace
}  // namespace flotilla
