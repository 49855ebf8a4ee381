#include "node/recovery/recovery_plan.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "kv/format/key_codec.h"

namespace flotilla {
namespace {

// Nodes 1 and 2 survive. The bounds are user keys, and an empty one is open.
class RecoveryPlanning : public ::testing::Test {
 protected:
  static constexpr kv::KeyspaceId kKeyspace{7};
  using Voters = std::set<NodeId>;
  const Voters minority_{NodeId(1), NodeId(3), NodeId(4)};
  const Voters majority_{NodeId(1), NodeId(2), NodeId(3)};

  RecoveryPlanning() {
    KeyspaceDescriptor keyspace;
    keyspace.id = kKeyspace;
    keyspace.name = "k";
    Put(keyspace);
  }

  static kv::ShardRange Range(const std::string& start, const std::string& end, int epoch) {
    return {.start = start.empty() ? kv::KeyspaceStart(kKeyspace) : kv::EncodeKey(kKeyspace, start),
            .end = end.empty() ? kv::KeyspaceEnd(kKeyspace) : kv::EncodeKey(kKeyspace, end),
            .epoch = Epoch(epoch)};
  }
  void Put(const DirectoryRow& row) {
    ASSERT_TRUE(image_.Apply({{RowKey(row), EncodeRow(row)}}, image_.version() + 1).ok());
  }
  void InDirectory(int group, const kv::ShardRange& range, const Voters& voters) {
    Put(ShardDescriptor{.group = GroupId(group),
                        .keyspace = kKeyspace,
                        .start = range.start,
                        .end = range.end,
                        .epoch = range.epoch,
                        .voters = voters,
                        .learners = {}});
  }
  // Each surviving voter gets a replica. Returns that of node 1.
  SurveyedReplica& OnSurvivors(int group, const kv::ShardRange& range, const Voters& voters) {
    SurveyedGroup& replicas = survey_.groups[GroupId(group)];
    for (const NodeId node : survey_.survivors) {
      if (!voters.contains(node)) continue;
      SurveyedReplica& replica = replicas.emplace_back(SurveyedReplica{
          .node = node, .end = {raft::Term(2), raft::Index(9)}, .commit = raft::Index(7)});
      replica.configuration.voters = voters;
      replica.applied_configuration = replica.configuration;
      replica.range = range;
    }
    return replicas.front();
  }

  std::string Plan() {
    const RecoveryPlan plan = PlanRecovery(survey_, image_, /*patient=*/false);
    const auto user = [](const std::string& bound) {
      kv::KeyspaceId keyspace;
      std::string key;
      return kv::DecodeKey(bound, keyspace, key) ? key : "";
    };
    std::string text = plan.unsettled;
    for (const auto& [what, shards] :
         {std::pair("keep", &plan.kept), std::pair("rebuild", &plan.rebuilt),
          std::pair("lose", &plan.lost)}) {
      for (const ShardDescriptor& shard : *shards) {
        text += fmt::format("{} {} [{},{}) ", what, shard.group.value(), user(shard.start),
                            user(shard.end));
      }
    }
    return text;
  }

  DirectoryImage image_;
  ReplicaSurvey survey_{.survivors = {NodeId(1), NodeId(2)}, .groups = {}};
};

TEST_F(RecoveryPlanning, AShardIsKeptRebuiltOrLost) {
  InDirectory(2, Range("", "g", 3), majority_);
  InDirectory(3, Range("g", "p", 3), minority_);
  InDirectory(4, Range("p", "", 3), {NodeId(3), NodeId(4), NodeId(5)});
  OnSurvivors(2, Range("", "g", 3), majority_);
  OnSurvivors(3, Range("g", "p", 3), minority_);
  EXPECT_EQ(Plan(), "keep 2 [,g) rebuild 3 [g,p) lose 4 [p,) ");
}

TEST_F(RecoveryPlanning, ASurvivorThatMissedASplitGivesWayToTheChild) {
  InDirectory(2, Range("", "m", 4), minority_);
  InDirectory(3, Range("m", "", 4), majority_);
  OnSurvivors(2, Range("", "", 3), minority_);
  OnSurvivors(3, Range("m", "", 4), majority_);
  EXPECT_EQ(Plan(), "keep 3 [m,) rebuild 2 [,m) ");
}

TEST_F(RecoveryPlanning, ASurvivorThatMissedASplitStandsInForALostChild) {
  InDirectory(2, Range("", "m", 4), minority_);
  InDirectory(3, Range("m", "", 4), minority_);
  OnSurvivors(2, Range("", "", 3), minority_);
  EXPECT_EQ(Plan(), "rebuild 2 [,) ");
}

TEST_F(RecoveryPlanning, TheReplicasCorrectADirectoryThatMissedASplit) {
  InDirectory(2, Range("", "", 3), minority_);
  OnSurvivors(2, Range("", "m", 4), minority_);
  EXPECT_EQ(Plan(), "rebuild 2 [,m) lose 2 [m,) ");
  OnSurvivors(3, Range("m", "", 4), minority_);
  EXPECT_EQ(Plan(), "rebuild 2 [,m) rebuild 3 [m,) ");
}

TEST_F(RecoveryPlanning, AFrozenShardReturnsOnlyIfNoSurvivorHasMergedIt) {
  InDirectory(2, Range("", "", 6), minority_);
  SurveyedReplica& left = OnSurvivors(2, Range("", "", 6), minority_);
  OnSurvivors(3, Range("m", "", 5), minority_).range.frozen = true;
  EXPECT_EQ(Plan(), "rebuild 2 [,) ");
  left.range = Range("", "m", 4);
  EXPECT_EQ(Plan(), "rebuild 2 [,m) rebuild 3 [m,) ");
}

TEST_F(RecoveryPlanning, ACommittedChangeOfARangeIsAwaitedAndAnUncommittedOneIsCut) {
  InDirectory(2, Range("", "", 3), minority_);
  SurveyedReplica& replica = OnSurvivors(2, Range("", "", 3), minority_);
  replica.first_control = raft::Index(7);
  EXPECT_EQ(Plan(), "shard 2 is applying a change of its range");
  replica.first_control = raft::Index(9);
  EXPECT_EQ(Plan(), "rebuild 2 [,) ");
  EXPECT_EQ(OrderToLead(survey_, GroupId(2), Members()).last_kept_index(), 8);
}

TEST_F(RecoveryPlanning, ALaterTermDoesNotBeatAHigherCommitIndex) {
  OnSurvivors(2, Range("", "", 3), majority_).end = {raft::Term(3), raft::Index(8)};
  SurveyedGroup& replicas = survey_.groups.at(GroupId(2));
  replicas[1].commit = raft::Index(9);
  EXPECT_EQ(LongestLog(replicas).node, NodeId(1));
  EXPECT_EQ(MostAdvanced(replicas).node, NodeId(2));
}

}  // namespace
}  // namespace flotilla
