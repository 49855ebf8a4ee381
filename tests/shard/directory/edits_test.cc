#include "shard/directory/edits.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "kv/format/key_codec.h"
#include "kv/format/slots.h"
#include "shard/directory/calls.h"
#include "shard/directory/job_edits.h"

namespace flotilla {
namespace {

constexpr kv::KeyspaceId kDefault = kv::kDefaultKeyspace;

std::vector<NodeId> OnThree(const KeyspaceDescriptor&, const ShardDescriptor&) {
  return {NodeId(1), NodeId(2), NodeId(3)};
}

class DirectoryEdits : public testing::Test {
 protected:
  DirectoryEdits() {
    std::vector<NodeRecord> nodes;
    for (std::uint64_t id = 1; id <= 3; ++id) {
      nodes.push_back({.node = NodeId(id),
                       .uuid = NodeUuid(id * 100),
                       .address = "n" + std::to_string(id) + ":7000",
                       .labels = {},
                       .weight = 100,
                       .disk_bytes = 0,
                       .role = NodeRole::kActive});
    }
    Make(FoundDirectory(nodes, NodeId(4), std::chrono::minutes(10)));
  }

  void Make(const StatusOr<DirectoryEdit>& edit) {
    ASSERT_TRUE(edit.ok()) << edit.status();
    StatusOr<DirectoryImage> after = WithEdit(image_, *edit);
    ASSERT_TRUE(after.ok()) << after.status();
    image_ = *std::move(after);
    EXPECT_TRUE(image_.CheckTiling().ok()) << image_.CheckTiling();
  }
  Reason RefusalOf(const KeyspaceSpec& spec) {
    return ReasonOf(CreateKeyspace(image_, spec, OnThree).status());
  }
  ShardDescriptor TheShard(kv::KeyspaceId keyspace) {
    return *image_.Locate(kv::EncodeKey(keyspace, "a"));
  }

  DirectoryImage image_;
};

// The successor has split the shard by then, so the deposed leader finds too few keys in it.
TEST_F(DirectoryEdits, ALateStepOfADeposedLeaderDoesNotEndAJobThatHasMovedOn) {
  Make(BeginSplit(image_, {.group = kFirstDataGroup, .key = {}}, "test", Timestamp(1)));
  const JobRecord begun = *JobAbout(image_, kFirstDataGroup);
  JobRecord failed = begun;
  failed.state = JobState::kFailed;
  JobRecord described = begun;
  described.step = "waiting";
  Make(RecordJobStep(image_, begun, described, Timestamp(2)));
  EXPECT_FALSE(RecordJobStep(image_, begun, failed, Timestamp(3)).empty());

  JobRecord keyed = begun;
  keyed.key = kv::EncodeKey(kDefault, "m");
  Make(RecordJobStep(image_, begun, keyed, Timestamp(3)));
  EXPECT_TRUE(RecordJobStep(image_, begun, failed, Timestamp(4)).empty());
  EXPECT_TRUE(RecordJobStep(image_, begun, described, Timestamp(4)).empty());
  EXPECT_EQ(image_.Find(begun.id)->key, keyed.key);
}

TEST_F(DirectoryEdits, AClusterBeginsWithOneShardOnAllItsNodes) {
  EXPECT_EQ(image_.FindKeyspace("default")->id, kDefault);
  EXPECT_EQ(TheShard(kDefault).group, kFirstDataGroup);
  EXPECT_EQ(TheShard(kDefault).voters.size(), 3u);
  EXPECT_EQ(image_.nodes().size(), 3u);
  EXPECT_EQ(image_.counters().next_node, NodeId(4));
}

TEST_F(DirectoryEdits, AKeyspaceComesWithItsShards) {
  Make(CreateKeyspace(image_, {.name = "orders", .split_keys = {"g", "p"}}, OnThree));
  Make(CreateKeyspace(image_, {.name = "users", .partitioning = Partitioning::kHash, .shards = 8},
                      OnThree));
  EXPECT_EQ(image_.shards().size(), 1u + 3 + 8);
  EXPECT_EQ(image_.FindKeyspace("users")->shards_min, 8u);
  const kv::KeyspaceId orders = image_.FindKeyspace("orders")->id;
  const kv::KeyspaceId users = image_.FindKeyspace("users")->id;
  EXPECT_EQ(orders, kv::KeyspaceId(2));
  EXPECT_EQ(users, kv::KeyspaceId(3 | kv::kHashedBit));
  EXPECT_EQ(image_.counters().next_keyspace, kv::KeyspaceId(4));
  EXPECT_EQ(image_.Locate(kv::EncodeKey(users, "a"))->start,
            kv::SlotStart(users, kv::Slot(kv::SlotOf("a").value() & 0xe000)));
  EXPECT_NE(image_.Locate(kv::EncodeKey(orders, "f"))->group,
            image_.Locate(kv::EncodeKey(orders, "g"))->group);
  EXPECT_EQ(image_.counters().next_group, GroupId(3 + 3 + 8));
}

// They have the fewest replicas, since they were emptied.
TEST_F(DirectoryEdits, AKeyspaceBeginsOnNodesThatLive) {
  DirectoryEdit joined;
  for (std::uint64_t id = 4; id <= 5; ++id) {
    NodeRecord node = image_.nodes().at(NodeId(1));
    node.node = NodeId(id);
    node.uuid = NodeUuid(id * 100);
    joined.put.emplace_back(std::move(node));
  }
  Make(joined);
  const std::set<NodeId> dead{NodeId(4), NodeId(5)};
  for (const Partitioning partitioning : {Partitioning::kRange, Partitioning::kHash}) {
    const bool hash = partitioning == Partitioning::kHash;
    const CreateKeyspaceCall call{.spec = {.name = hash ? "h" : "r", .partitioning = partitioning}};
    DirectoryAnswer answer;
    Make(EditFor(call, image_, Timestamp(1), answer, dead));
    EXPECT_EQ(TheShard(answer.keyspace).voters, (std::set{NodeId(1), NodeId(2), NodeId(3)}));
  }
  // Where those do not suffice, most of its replicas live even so.
  Make(SetNodeRole(image_, NodeId(3), NodeRole::kDraining));
  for (const Partitioning partitioning : {Partitioning::kRange, Partitioning::kHash}) {
    const bool hash = partitioning == Partitioning::kHash;
    const CreateKeyspaceCall call{
        .spec = {.name = hash ? "h2" : "r2", .partitioning = partitioning}};
    DirectoryAnswer answer;
    Make(EditFor(call, image_, Timestamp(1), answer, dead));
    const std::set<NodeId> voters = TheShard(answer.keyspace).voters;
    EXPECT_EQ(voters.size(), 3u);
    EXPECT_TRUE(voters.contains(NodeId(1)) && voters.contains(NodeId(2)));
  }
}

TEST_F(DirectoryEdits, WhatCannotBeAKeyspaceIsRefused) {
  EXPECT_EQ(RefusalOf({.name = "default"}), Reason::kKeyspaceExists);
  EXPECT_EQ(RefusalOf({.name = ""}), Reason::kBadRequest);
  EXPECT_EQ(RefusalOf({.name = "Orders"}), Reason::kBadRequest);
  EXPECT_EQ(RefusalOf({.name = std::string(129, 'a')}), Reason::kBadRequest);
  EXPECT_EQ(RefusalOf({.name = "a", .replicas = 0}), Reason::kBadRequest);
  EXPECT_EQ(RefusalOf({.name = "a", .replicas = 16}), Reason::kBadRequest);
  EXPECT_EQ(RefusalOf({.name = "a", .shards = 4}), Reason::kBadRequest);
  EXPECT_EQ(RefusalOf({.name = "a", .split_keys = {"b", "a"}}), Reason::kBadRequest);
  EXPECT_EQ(RefusalOf({.name = "a", .partitioning = Partitioning::kHash, .split_keys = {"b"}}),
            Reason::kBadRequest);
  const auto nowhere = [](const KeyspaceDescriptor&, const ShardDescriptor&) {
    return std::vector<NodeId>();
  };
  EXPECT_EQ(ReasonOf(CreateKeyspace(image_, {.name = "a"}, nowhere).status()), Reason::kNoQuorum);
}

TEST_F(DirectoryEdits, AnIdIsNeverGivenAgain) {
  Make(CreateKeyspace(image_, {.name = "a"}, OnThree));
  const KeyspaceDescriptor first = *image_.FindKeyspace("a");
  const GroupId group = TheShard(first.id).group;
  Make(BeginDropKeyspace(image_, "a"));
  EXPECT_FALSE(FinishDropKeyspace(image_, kDefault).ok());
  Make(FinishDropKeyspace(image_, first.id));
  EXPECT_EQ(image_.FindKeyspace("a"), nullptr);
  EXPECT_EQ(image_.Find(group), nullptr);
  Make(CreateKeyspace(image_, {.name = "a"}, OnThree));
  EXPECT_GT(image_.FindKeyspace("a")->id, first.id);
  EXPECT_GT(TheShard(image_.FindKeyspace("a")->id).group, group);
}

TEST_F(DirectoryEdits, DroppingTwiceIsDroppingOnce) {
  EXPECT_EQ(ReasonOf(BeginDropKeyspace(image_, "none").status()), Reason::kKeyspaceNotFound);
  EXPECT_EQ(ReasonOf(BeginDropKeyspace(image_, "default").status()), Reason::kBadRequest);
  Make(CreateKeyspace(image_, {.name = "a"}, OnThree));
  Make(BeginDropKeyspace(image_, "a"));
  EXPECT_TRUE(BeginDropKeyspace(image_, "a")->empty());
  const Status taken = CreateKeyspace(image_, {.name = "a"}, OnThree).status();
  EXPECT_NE(MessageOf(taken).find("is being dropped"), std::string::npos) << taken;
  const kv::KeyspaceId id = image_.FindKeyspace("a")->id;
  Make(FinishDropKeyspace(image_, id));
  EXPECT_TRUE(FinishDropKeyspace(image_, id)->empty());
}

TEST_F(DirectoryEdits, ANodeSaysWhereItIsButNotWhatItIsFor) {
  NodeRecord node = *image_.Find(NodeId(2));
  EXPECT_TRUE(RecordNode(image_, node)->empty());
  NodeRecord draining = node;
  draining.role = NodeRole::kDraining;
  Make(DirectoryEdit{.put = {draining}, .erase = {}});
  node.address = "elsewhere:7000";
  Make(RecordNode(image_, node));
  EXPECT_EQ(image_.Find(NodeId(2))->address, "elsewhere:7000");
  EXPECT_EQ(image_.Find(NodeId(2))->role, NodeRole::kDraining);
  draining.role = NodeRole::kDecommissioned;
  Make(DirectoryEdit{.put = {draining}, .erase = {}});
  EXPECT_EQ(ReasonOf(RecordNode(image_, node).status()), Reason::kBadRequest);
}

class Decommissioning : public DirectoryEdits {
 protected:
  static constexpr NodeId kLeaves{3};
  static constexpr Timestamp kNow{1};

  JobId Begin() {
    Make(BeginRole(image_, {.node = kLeaves, .role = NodeRole::kDecommissioned}, "by hand", kNow));
    return DrainOf(image_, kLeaves)->id;
  }
  JobId BeginAndRegret() {
    const JobId job = Begin();
    Make(CancelJob(image_, job, kNow));
    return job;
  }
  NodeRole role() const { return image_.Find(kLeaves)->role; }
};

TEST_F(Decommissioning, TheNodeIsActiveAgainAsItsJobEnds) {
  const JobId job = BeginAndRegret();
  Make(CancelDrain(image_, job, kNow));
  EXPECT_EQ(role(), NodeRole::kActive);
  EXPECT_EQ(image_.Find(job)->state, JobState::kCancelled);
}

TEST_F(Decommissioning, ACancelAlsoEndsTheRemovalsOfItsReplicas) {
  const JobId job = BeginAndRegret();
  Make(BeginMove(image_, {.group = TheShard(kDefault).group, .from = kLeaves}, "drain", kNow));
  const JobId removal = image_.jobs().rbegin()->first;
  ASSERT_NE(removal, job);
  Make(CancelDrain(image_, job, kNow));
  EXPECT_EQ(image_.Find(removal)->state, JobState::kCancelling);
}

// By a node that led the directory when it began to cancel.
TEST_F(Decommissioning, ALateCancelDoesNotUndoTheNextJob) {
  const JobId first = BeginAndRegret();
  Make(CancelDrain(image_, first, kNow));
  EXPECT_NE(Begin(), first);
  Make(CancelDrain(image_, first, kNow));
  EXPECT_EQ(role(), NodeRole::kDecommissioned);
}

TEST_F(Decommissioning, ANodeThatHasBecomeEmptyGoesAnyway) {
  const JobId job = BeginAndRegret();
  ShardDescriptor without = TheShard(kDefault);
  without.voters.erase(kLeaves);
  without.epoch = without.epoch.Next();
  Make(TakeReports(image_, {without}));
  EXPECT_TRUE(CancelDrain(image_, job, kNow).empty());
}

TEST_F(Decommissioning, ANodeThatWasRemovedAfterAllTakesNoReplicas) {
  Make(CancelDrain(image_, BeginAndRegret(), kNow));
  Make(NoteRemoved(image_, kLeaves));
  EXPECT_EQ(role(), NodeRole::kDecommissioned);
}

TEST_F(Decommissioning, ANodeThatJoinedAfterTheListOfMembersIsNotTakenForRemoved) {
  Members members{.next_node = kLeaves, .records = {}, .removed = {}};
  Make(NoteAllRemoved(image_, members));
  EXPECT_EQ(role(), NodeRole::kActive);

  members.next_node = kLeaves.Next();
  members.records.push_back({.node = kLeaves, .uuid = {}, .address = {}});
  Make(NoteAllRemoved(image_, members));
  EXPECT_EQ(role(), NodeRole::kActive);

  members.records.clear();
  Make(NoteAllRemoved(image_, members));
  EXPECT_EQ(role(), NodeRole::kDecommissioned);
  EXPECT_TRUE(NoteAllRemoved(image_, members).empty());
}

TEST_F(DirectoryEdits, ASplitIsTakenWholeOrNotAtAll) {
  ShardDescriptor left = TheShard(kDefault);
  ShardDescriptor right = left;
  const std::string middle = kv::EncodeKey(kDefault, "m");
  left.end = middle;
  left.epoch = Epoch(3);
  right.group = GroupId(3);
  right.start = middle;
  right.epoch = Epoch(3);
  EXPECT_EQ(ReasonOf(TakeReports(image_, {left}).status()), Reason::kNotReady);
  EXPECT_EQ(ReasonOf(TakeReports(image_, {right}).status()), Reason::kNotReady);
  Make(TakeReports(image_, {right, left}));
  EXPECT_EQ(image_.Locate(kv::EncodeKey(kDefault, "z"))->group, GroupId(3));
  // What is old is no news, in whatever order it comes.
  EXPECT_TRUE(TakeReports(image_, {left, right})->empty());
  ShardDescriptor stale = left;
  stale.epoch = Epoch(2);
  stale.end = kv::KeyspaceEnd(kDefault);
  EXPECT_TRUE(TakeReports(image_, {stale})->empty());
}

// Whoever drops it closes the halves that the directory knows of.
TEST_F(DirectoryEdits, NorIsHalfOfOneTakenWhoseKeyspaceIsOnItsWayOut) {
  Make(CreateKeyspace(image_, {.name = "a"}, OnThree));
  const kv::KeyspaceId id = image_.FindKeyspace("a")->id;
  Make(BeginDropKeyspace(image_, "a"));
  ShardDescriptor left = TheShard(id);
  left.end = kv::EncodeKey(id, "m");
  left.epoch = Epoch(3);
  EXPECT_EQ(ReasonOf(TakeReports(image_, {left}).status()), Reason::kNotReady);
}

TEST_F(DirectoryEdits, AMergeTakesTheOtherShardsPlace) {
  Make(CreateKeyspace(image_, {.name = "a", .split_keys = {"g", "p"}}, OnThree));
  const kv::KeyspaceId id = image_.FindKeyspace("a")->id;
  ShardDescriptor left = *image_.Locate(kv::EncodeKey(id, "a"));
  const ShardDescriptor right = *image_.Locate(kv::EncodeKey(id, "h"));
  left.end = right.end;
  left.epoch = Epoch(3);
  Make(TakeReports(image_, {left}));
  EXPECT_EQ(image_.Find(right.group), nullptr);
  EXPECT_EQ(image_.Locate(kv::EncodeKey(id, "h"))->group, left.group);
  // Its last leader still speaks, by itself or beside the other's.
  EXPECT_TRUE(TakeReports(image_, {right})->empty());
  ++left.epoch;
  const DirectoryEdit beside = *TakeReports(image_, {right, left});
  ASSERT_EQ(beside.put.size(), 1u);
  EXPECT_EQ(std::get<ShardDescriptor>(beside.put[0]), left);
  EXPECT_TRUE(beside.erase.empty());
}

// Its last leader does not take the place of what has been split off since.
TEST_F(DirectoryEdits, WhatAShardHasBecomeIsNotUndoneByAnOldReport) {
  Make(CreateKeyspace(image_, {.name = "a", .split_keys = {"g"}}, OnThree));
  const kv::KeyspaceId id = image_.FindKeyspace("a")->id;
  ShardDescriptor left = *image_.Locate(kv::EncodeKey(id, "a"));
  ShardDescriptor right = *image_.Locate(kv::EncodeKey(id, "h"));
  const std::string middle = right.start;
  right.epoch = Epoch(3);  // frozen
  ShardDescriptor whole = left;
  whole.end = right.end;
  whole.epoch = Epoch(4);
  Make(TakeReports(image_, {whole}));
  left.epoch = Epoch(5);
  ShardDescriptor child = right;
  child.group = GroupId(right.group.value() + 1);
  child.epoch = Epoch(5);
  Make(TakeReports(image_, {left, child}));
  EXPECT_TRUE(TakeReports(image_, {right})->empty());
  EXPECT_EQ(image_.Locate(middle)->group, child.group);
}

TEST_F(DirectoryEdits, WhatIsSaidOfADroppedKeyspacesShardIsNoNews) {
  Make(CreateKeyspace(image_, {.name = "a"}, OnThree));
  const kv::KeyspaceId id = image_.FindKeyspace("a")->id;
  ShardDescriptor late = TheShard(id);
  late.epoch = late.epoch.Next();
  Make(BeginDropKeyspace(image_, "a"));
  Make(FinishDropKeyspace(image_, id));
  EXPECT_TRUE(TakeReports(image_, {late})->empty());
}

TEST_F(DirectoryEdits, MembersChangeWithTheEpochAlone) {
  ShardDescriptor shard = TheShard(kDefault);
  shard.voters = {NodeId(1)};
  EXPECT_TRUE(TakeReports(image_, {shard})->empty());
  shard.epoch = Epoch(5);
  Make(TakeReports(image_, {shard}));
  EXPECT_EQ(TheShard(kDefault).voters, std::set<NodeId>{NodeId(1)});
}

// ---- replication ------------------------------------------------------------------------------

class ReplicationEdits : public DirectoryEdits {
 protected:
  void Call(const DirectoryCall& call) { Make(EditFor(call, image_, Timestamp(1), answer_)); }
  Reason Refusal(const DirectoryCall& call) {
    return ReasonOf(EditFor(call, image_, Timestamp(1), answer_).status());
  }
  ReplicationPolicy Of(GroupId group) { return image_.ReplicationOf(group); }

  DirectoryAnswer answer_;
};

TEST_F(ReplicationEdits, AShardIsAsItsKeyspaceUnlessItHasItsOwn) {
  const GroupId group = TheShard(kDefault).group;
  EXPECT_EQ(Of(group), ReplicationPolicy());
  const ReplicationChange async{.mode = ReplicationMode::kAsync, .entries = 7};
  Call(AlterKeyspaceCall{.name = "default", .replication = async});
  EXPECT_TRUE(Of(group).asynchronous());
  EXPECT_EQ(Of(group).lag_max.entries, 7u);
  EXPECT_EQ(Of(group).lag_max.bytes, LagBound().bytes) << "what is not given stays";

  const ReplicationChange sync{.mode = ReplicationMode::kSync};
  Call(SetReplicationCall{.group = group, .change = sync});
  EXPECT_FALSE(Of(group).asynchronous());
  EXPECT_EQ(Of(group).lag_max.entries, 7u);
  Call(SetReplicationCall{.group = group});
  EXPECT_TRUE(Of(group).asynchronous());
}

TEST_F(ReplicationEdits, TheDirectoryAlwaysWaits) {
  const ReplicationChange async{.mode = ReplicationMode::kAsync};
  EXPECT_EQ(Refusal(SetReplicationCall{.group = kDirectoryGroup, .change = async}),
            Reason::kBadRequest);
  EXPECT_EQ(Refusal(SetReplicationCall{.group = GroupId(99), .change = async}),
            Reason::kShardNotFound);
  EXPECT_FALSE(Of(kDirectoryGroup).asynchronous());
  EXPECT_FALSE(Of(GroupId(99)).asynchronous()) << "nor does one that is not known yet";
}

TEST_F(ReplicationEdits, BothHalvesOfASplitKeepItAndTheLeftOfAMerge) {
  const ReplicationChange async{.mode = ReplicationMode::kAsync};
  Call(SetReplicationCall{.group = TheShard(kDefault).group, .change = async});
  ShardDescriptor left = TheShard(kDefault);
  left.replication.reset();  // its members know nothing of it
  ShardDescriptor right = left;
  const ShardDescriptor whole = left;
  left.end = kv::EncodeKey(kDefault, "m");
  right.start = left.end;
  right.group = GroupId(3);
  left.epoch = right.epoch = Epoch(3);
  Make(TakeReports(image_, {left, right}));
  EXPECT_TRUE(Of(left.group).asynchronous());
  EXPECT_TRUE(Of(right.group).asynchronous());

  Call(SetReplicationCall{.group = left.group});
  EXPECT_EQ(Refusal(MergeCall{.left = left.group}), Reason::kBadRequest) << "only one has it";
  Call(SetReplicationCall{.group = right.group});
  Call(MergeCall{.left = left.group});
  const SetReplicationCall during_merge{.group = right.group, .change = async};
  EXPECT_EQ(Refusal(during_merge), Reason::kShardBusy);
  EXPECT_TRUE(
      MetadataOf(EditFor(during_merge, image_, Timestamp(1), answer_).status()).contains("job"));
  ShardDescriptor merged = whole;
  merged.epoch = Epoch(5);
  Make(TakeReports(image_, {merged}));
  EXPECT_FALSE(Of(merged.group).asynchronous());
}

// ---- learners ---------------------------------------------------------------------------------

TEST_F(ReplicationEdits, AShardThatWasMovedByHandCanBeUnpinned) {
  const GroupId group = TheShard(kDefault).group;
  Call(MoveCall{.group = group, .from = NodeId(3)});
  ASSERT_TRUE(TheShard(kDefault).pinned);
  Call(UnpinCall{.group = group});
  EXPECT_FALSE(TheShard(kDefault).pinned);
  EXPECT_EQ(Refusal(UnpinCall{.group = GroupId(99)}), Reason::kShardNotFound);
}

TEST_F(ReplicationEdits, ALearnerMovesAsOneAndPinsNothing) {
  const GroupId group = TheShard(kDefault).group;
  ShardDescriptor shard = TheShard(kDefault);
  shard.voters = {NodeId(1)};
  shard.learners = {NodeId(2)};
  shard.epoch = Epoch(9);
  Make(TakeReports(image_, {shard}));
  EXPECT_EQ(Refusal(MoveCall{.group = group, .to = NodeId(2), .learner = true}),
            Reason::kBadRequest)
      << "it is there";
  EXPECT_EQ(Refusal(MoveCall{.group = group, .from = NodeId(1), .to = NodeId(3), .learner = true}),
            Reason::kBadRequest)
      << "a voter";
  Call(MoveCall{.group = group, .from = NodeId(2), .to = NodeId(3)});
  EXPECT_TRUE(image_.Find(answer_.job)->learner);
  EXPECT_FALSE(TheShard(kDefault).pinned);
  EXPECT_EQ(Refusal(AlterKeyspaceCall{.name = "default", .learners = 16}), Reason::kBadRequest);
}

}  // namespace
}  // namespace flotilla
