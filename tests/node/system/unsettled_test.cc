// Transactions that nobody brings to their end, and what they keep from going on: keyspaces that
// are dropped, and requests.

#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <string>
#include <vector>

#include "kv/format/key_codec.h"
#include "shard/directory/job_edits.h"
#include "tests/node/system/transacting_by_hand.h"

namespace flotilla {
namespace {

using std::chrono::milliseconds;
using std::chrono::minutes;
using std::chrono::seconds;

class Unsettled : public TransactingByHand {
 protected:
  using TransactingByHand::TransactingByHand;

  static constexpr int kLost = 2;

  // Three shards with one replica each, on a node each.
  kv::KeyspaceId MakeThin(const std::string& name) {
    return Make({.name = name, .replicas = 1, .split_keys = {"h", "q"}});
  }
  // One of a thin keyspace's, on the node.
  std::string KeyOn(int node, kv::KeyspaceId keyspace) {
    const auto image = world_.node(0).DirectoryView();
    for (const char* key : {"a", "k", "z"}) {
      const ShardDescriptor* shard = image->Locate(kv::EncodeKey(keyspace, key));
      if (shard->Has(NodeId(static_cast<std::uint64_t>(node) + 1))) return key;
    }
    ADD_FAILURE() << "node " << node + 1 << " has no shard";
    return {};
  }
  // All of it, so that it is committed.
  Txn PrepareAll(const std::vector<kv::TxnPart>& parts, std::uint64_t within_ms = 2'000) {
    const Txn txn = Begin(0);
    for (std::uint32_t part = 0; part < parts.size(); ++part) {
      const GatewayAnswer prepared = Prepare(txn, parts, part, within_ms);
      EXPECT_TRUE(prepared.status.ok()) << prepared.status;
    }
    return txn;
  }
  void Lose() {
    world_.cluster().Crash(kLost);
    world_.AwaitLeader(kLost, kDirectoryGroup);
  }
};

// Its record is lost, and nobody outside of the keyspace asks for it.
TEST_F(Unsettled, OneOfADroppedKeyspaceAloneDoesNotKeepIt) {
  const kv::KeyspaceId gone = MakeThin("gone");
  PrepareAll({At(gone, KeyOn(kLost, gone)), At(gone, KeyOn(0, gone))});
  Lose();
  Drop("gone", seconds(60));
}

// Its client was told that it is committed, and the record says so to whoever finds all parts.
TEST_F(Unsettled, OneOfAnotherKeyspaceIsWaitedForHoweverLongThatHasNoLeader) {
  keyspace_ = MakeThin("stays");
  const kv::KeyspaceId gone = Make({.name = "gone"});
  const std::string key = KeyOn(kLost, keyspace_);
  PrepareAll({At(keyspace_, key), At(gone, "k")});
  Lose();
  const DirectoryAnswer dropped = Change(0, DropKeyspaceCall{.name = "gone"});
  ASSERT_TRUE(dropped.status.ok()) << dropped.status;
  world_.RunFor(minutes(15));
  const JobRecord waits = *world_.node(0).DirectoryView()->Find(dropped.job);
  EXPECT_FALSE(Ended(waits));
  EXPECT_NE(waits.step.find("other keyspaces"), std::string::npos) << waits.step;
  ASSERT_TRUE(world_.cluster().Start(kLost)) << world_.cluster().failure();
  EXPECT_EQ(AwaitJob(0, dropped.job)->state, JobState::kDone);
  EXPECT_EQ(Read(key), "1");
}

// The directory hears of the new half a little later, whoever closes the shard meanwhile.
TEST_F(Unsettled, OneInAHalfThatIsSplitOffWhileItsKeyspaceGoesIsWaitedFor) {
  MakeTwoShards();
  for (int ms = 0; ms < 90; ms += 3) {
    const kv::KeyspaceId gone = Make({.name = "gone"});
    const std::string key = "b" + std::to_string(ms);
    const std::vector<kv::TxnPart> parts{At(keyspace_, key), At(gone, "k")};
    PrepareAll(parts);
    const GroupId group = world_.node(0).DirectoryView()->Locate(parts[1].first)->group;
    const DirectoryAnswer split =
        Change(0, SplitCall{.group = group, .key = kv::EncodeKey(gone, "h")});
    ASSERT_TRUE(split.status.ok()) << split.status;
    world_.RunFor(milliseconds(ms));
    Drop("gone");
    ASSERT_EQ(Read(key), "1") << "dropped " << ms << " ms after the split began";
  }
}

class UnsettledInLittleRoom : public Unsettled {
 protected:
  UnsettledInLittleRoom() : Unsettled(Narrow()) {}
  static NodeOptions Narrow() {
    NodeOptions options = ByHand();
    options.admitted_bytes_max = 64 << 10;
    options.quiesce_after = milliseconds(300);
    return options;
  }
};

TEST_F(UnsettledInLittleRoom, WhoHasWaitedForItInVainTakesNone) {
  const int leader = world_.AwaitLeader();
  PrepareAll({At(keyspace_, "a")}, /*within_ms=*/60'000);
  const std::string value(8 << 10, 'v');
  for (int i = 0; i < 30; ++i) {
    const NodeWorld::Answer late =
        world_.Begin(leader, Puts(keyspace_, {{"a", value}}), milliseconds(50));
    EXPECT_EQ(ReasonOf(world_.Wait(late).status), Reason::kDeadlineExceeded) << i;
    world_.RunFor(milliseconds(200));
  }
  EXPECT_TRUE(Ask(leader, Puts(keyspace_, {{"b", value}})).status.ok());
}

TEST_F(UnsettledInLittleRoom, NorDoTheyWhereTheGroupFellAsleep) {
  const int leader = world_.AwaitLeader();
  PrepareAll({At(keyspace_, "a")}, /*within_ms=*/60'000);
  const std::string value(8 << 10, 'v');
  std::vector<NodeWorld::Answer> late;
  for (int i = 0; i < 10; ++i) {
    late.push_back(world_.Begin(leader, Puts(keyspace_, {{"a", value}}), seconds(5)));
  }
  world_.RunFor(seconds(10));
  for (const NodeWorld::Answer& one : late) EXPECT_FALSE(world_.Wait(one).status.ok());
  EXPECT_TRUE(Ask(leader, Puts(keyspace_, {{"b", value}})).status.ok());
}

// Its locks are another group's by then.
TEST_F(TransactingByHand, WhoWaitsForATransactionHearsOfItsEndThoughTheShardWasSplit) {
  MakeTwoShards();
  const Txn txn = Begin(0);
  const std::vector<kv::TxnPart> parts{At(keyspace_, "a"), At(keyspace_, "z")};
  for (std::uint32_t part = 0; part < 2; ++part) {
    ASSERT_TRUE(Prepare(txn, parts, part, 60'000).status.ok());
  }
  const auto got = world_.Begin(0, GetCall{.keyspace = keyspace_, .key = "z"}, seconds(15));
  world_.RunFor(milliseconds(200));
  ASSERT_FALSE(got->has_value());
  const GroupId group = world_.node(0).DirectoryView()->Locate(parts[1].first)->group;
  const DirectoryAnswer begun =
      Change(0, SplitCall{.group = group, .key = kv::EncodeKey(keyspace_, "y")});
  ASSERT_TRUE(begun.status.ok()) << begun.status;
  EXPECT_EQ(AwaitJob(0, begun.job)->state, JobState::kDone);
  Settle(0, txn->id(), parts, /*commits=*/true);
  world_.RunFor(seconds(1));
  ASSERT_TRUE(got->has_value());
  EXPECT_EQ(world_.ValueOf(**got), "1");
}

}  // namespace
}  // namespace flotilla
