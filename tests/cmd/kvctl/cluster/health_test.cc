#include "cmd/kvctl/cluster/health.h"

#include <gtest/gtest.h>

#include <functional>

namespace flotilla::kvctl {
namespace {

std::string AddressOf(std::uint64_t node) { return "h:" + std::to_string(node); }

NodeAnswer Up(std::uint64_t node, v1::Role role, std::uint64_t term, std::uint64_t applied) {
  v1::StatusResponse status;
  status.mutable_node()->set_node_id(node);
  status.mutable_node()->set_cluster_id(9);
  status.mutable_node()->set_state(v1::NODE_STATE_SERVING);
  v1::GroupStatus& group = *status.add_groups();
  group.set_group_id(2);
  group.set_role(role);
  group.set_term(term);
  group.set_commit_index(applied);
  group.set_applied_index(applied);
  for (std::uint64_t member = 1; member <= 3; ++member) {
    v1::MemberStatus& other = *group.add_members();
    other.set_node_id(member);
    other.set_address(AddressOf(member));
  }
  return {AddressOf(node), status};
}

NodeAnswer Down(const std::string& address) {
  return {address, Error(Reason::kUnreachable, "no connection to " + address + ": refused")};
}

TEST(KvctlHealth, AllUpIsHealthyAndTheLagIsTheLeadersLead) {
  const ClusterView view = ViewOf({Up(1, v1::ROLE_FOLLOWER, 3, 90), Up(2, v1::ROLE_LEADER, 3, 100),
                                   Up(3, v1::ROLE_FOLLOWER, 3, 100)});
  EXPECT_TRUE(view.problems.empty());
  EXPECT_EQ(view.leader_id, 2u);
  EXPECT_EQ(view.cluster_id, 9u);
  ASSERT_EQ(view.lines.size(), 3u);
  EXPECT_EQ(view.lines[0].lag, 10u);
  EXPECT_EQ(view.lines[1].lag, 0u);
}

TEST(KvctlHealth, TwoProcessesWithOneNodeIdAreAProblem) {
  const NodeAnswer original = Up(1, v1::ROLE_LEADER, 3, 100);
  NodeAnswer other = {"alias:1", original.status};
  EXPECT_TRUE(ViewOf({original, other}).problems.empty());
  other.status->mutable_node()->set_incarnation(7);
  EXPECT_EQ(
      ViewOf({original, other}).problems,
      std::vector<std::string>{"two processes run as node 1, at h:1 and alias:1: stop the copy"});
  other.status->mutable_node()->set_cluster_id(8);
  EXPECT_EQ(ViewOf({original, other}).problems,
            std::vector<std::string>{"the endpoints belong to different clusters"});
}

TEST(KvctlHealth, ARemovedNodeAloneSaysNothingOfTheCluster) {
  NodeAnswer removed = Up(4, v1::ROLE_FOLLOWER, 3, 100);
  removed.status->mutable_node()->set_state(v1::NODE_STATE_LEFT);
  const ClusterView alone = ViewOf({removed});
  ASSERT_EQ(alone.problems.size(), 1u);
  EXPECT_TRUE(alone.problems[0].starts_with("n4 h:4 was removed")) << alone.problems[0];
  EXPECT_TRUE(ViewOf({removed, Up(1, v1::ROLE_LEADER, 3, 100)}).problems.empty());
}

TEST(KvctlHealth, AProblemThatBothEndsReportIsListedOnce) {
  std::vector<NodeAnswer> answers = {Up(1, v1::ROLE_LEADER, 3, 100),
                                     Up(2, v1::ROLE_FOLLOWER, 3, 100)};
  for (const std::uint64_t node : {1, 2}) {
    v1::Problem& problem = *answers[node - 1].status->mutable_node()->add_problems();
    problem.set_kind(v1::PROBLEM_KIND_LINK_BROKEN);
    problem.set_node_id(3 - node);
    problem.set_message("broken");
  }
  EXPECT_EQ(ViewOf(answers).problems, std::vector<std::string>{"broken"});
}

// The same part in the directory, and in further shards.
NodeAnswer WithGroups(NodeAnswer answer, const std::vector<std::uint64_t>& groups) {
  const v1::GroupStatus like = answer.status->groups(0);
  for (const std::uint64_t group : groups) {
    v1::GroupStatus& added = *answer.status->add_groups() = like;
    added.set_group_id(group);
    added.set_keys_estimate(10);
    added.set_disk_bytes(100);
  }
  return answer;
}

TEST(KvctlHealth, ALostQuorumThatALeaderContradictsIsAttributed) {
  NodeAnswer cut_off = Up(3, v1::ROLE_FOLLOWER, 3, 100);
  v1::Problem& problem = *cut_off.status->mutable_node()->add_problems();
  problem.set_kind(v1::PROBLEM_KIND_SHARD_UNAVAILABLE);
  problem.set_group_id(2);
  problem.set_message("no quorum");
  EXPECT_EQ(
      ViewOf({Up(1, v1::ROLE_LEADER, 3, 100), cut_off}).problems,
      std::vector<std::string>{"no quorum (as node 3 sees it; node 1 reports that it leads)"});
  EXPECT_EQ(ViewOf({cut_off}).problems.back(), "no quorum");
}

TEST(KvctlHealth, AJoiningNodeIsNotTakenForAWipedOne) {
  NodeAnswer leader = Up(1, v1::ROLE_LEADER, 3, 100);
  v1::GroupStatus& directory = *leader.status->mutable_groups(0);
  directory.set_group_id(1);
  const NodeAnswer empty{AddressOf(3), v1::StatusResponse()};
  EXPECT_TRUE(ViewOf({leader, empty}).problems.at(0).starts_with("h:3 is not serving: it is join"));
  directory.mutable_members(2)->set_match_index(90);
  EXPECT_TRUE(
      ViewOf({leader, empty}).problems.at(0).starts_with("h:3 is not serving: it has lost"));
}

TEST(KvctlHealth, ANodeIsOneLineHoweverManyGroupsItHas) {
  NodeAnswer follower = WithGroups(Up(2, v1::ROLE_FOLLOWER, 3, 100), {1, 3, 4});
  follower.status->mutable_groups(2)->set_applied_index(93);
  const ClusterView view =
      ViewOf({WithGroups(Up(1, v1::ROLE_LEADER, 3, 100), {1, 3, 4}), follower, Down("h:3")});
  const std::vector<NodeSummary> nodes = NodesOf(view);
  ASSERT_EQ(nodes.size(), 3u);
  EXPECT_EQ(nodes[0].directory->group.role(), v1::ROLE_LEADER);
  EXPECT_EQ(nodes[0].leads, 3u);
  EXPECT_EQ(nodes[1].shards, 3u);
  EXPECT_EQ(nodes[1].leads, 0u);
  EXPECT_EQ(nodes[1].keys_estimate, 20u);
  EXPECT_EQ(nodes[1].disk_bytes, 300u);
  EXPECT_EQ(nodes[1].slowest->lag, 7u);
  EXPECT_EQ(nodes[2].shards, 0u);
}

TEST(KvctlHealth, WhatIsWrongWithANodeIsSaidOnce) {
  NodeAnswer slow = WithGroups(Up(2, v1::ROLE_FOLLOWER, 3, 50'000), {1, 3, 4});
  slow.status->mutable_node()->set_state(v1::NODE_STATE_SLOW_DISK);
  slow.status->mutable_groups(2)->set_applied_index(0);
  const ClusterView view =
      ViewOf({WithGroups(Up(1, v1::ROLE_LEADER, 3, 200'000), {1, 3, 4}), slow});
  ASSERT_EQ(view.problems.size(), 2u);
  EXPECT_EQ(view.problems[1], "n2 h:2 is 200000 entries behind in group 3");
}

TEST(KvctlHealth, AMemberThatIsDownIsAProblem) {
  const ClusterView view =
      ViewOf({Up(1, v1::ROLE_LEADER, 3, 90), Up(2, v1::ROLE_FOLLOWER, 3, 90), Down("h:3")});
  ASSERT_EQ(view.problems.size(), 1u);
  EXPECT_NE(view.problems[0].find("h:3"), std::string::npos);
  EXPECT_EQ(view.lines.back().node_id, 3u);
}

TEST(KvctlHealth, AnEndpointThatIsNoMemberMayBeDown) {
  const ClusterView view = ViewOf({Up(1, v1::ROLE_LEADER, 3, 90), Up(2, v1::ROLE_FOLLOWER, 3, 90),
                                   Up(3, v1::ROLE_FOLLOWER, 3, 90), Down("elsewhere:1")});
  EXPECT_TRUE(view.problems.empty());
}

TEST(KvctlHealth, NobodyAnsweringIsAProblemForEachEndpoint) {
  EXPECT_EQ(ViewOf({Down("h:1"), Down("h:2")}).problems.size(), 2u);
}

TEST(KvctlHealth, ADiskThatHangsIsAProblem) {
  NodeAnswer slow = Up(2, v1::ROLE_FOLLOWER, 3, 90);
  slow.status->mutable_node()->set_state(v1::NODE_STATE_SLOW_DISK);
  const ClusterView view =
      ViewOf({Up(1, v1::ROLE_LEADER, 3, 90), slow, Up(3, v1::ROLE_FOLLOWER, 3, 90)});
  ASSERT_EQ(view.problems.size(), 1u);
  EXPECT_NE(view.problems[0].find("n2"), std::string::npos);
  EXPECT_NE(view.problems[0].find("its disk does not answer"), std::string::npos);
}

TEST(KvctlHealth, WhoHasLeftIsNoProblemNorWhomItRemembers) {
  NodeAnswer left = Up(4, v1::ROLE_CANDIDATE, 9, 10);
  left.status->mutable_node()->set_state(v1::NODE_STATE_LEFT);
  left.status->mutable_groups(0)->add_members()->set_address("gone:1");
  const std::vector<NodeAnswer> answers = {Up(1, v1::ROLE_LEADER, 3, 90),
                                           Up(2, v1::ROLE_FOLLOWER, 3, 90),
                                           Up(3, v1::ROLE_FOLLOWER, 3, 90), left, Down("gone:1")};
  EXPECT_EQ(ViewOf(answers).problems, std::vector<std::string>());
  EXPECT_EQ(UnaskedMembers({left}), std::vector<std::string>());
}

TEST(KvctlHealth, NoLeaderIsAProblemAndLeavesTheLagUnknown) {
  const ClusterView view =
      ViewOf({Up(1, v1::ROLE_CANDIDATE, 3, 90), Up(2, v1::ROLE_FOLLOWER, 3, 90),
              Up(3, v1::ROLE_FOLLOWER, 3, 90)});
  ASSERT_EQ(view.problems.size(), 1u);
  EXPECT_NE(view.problems[0].find("no leader"), std::string::npos);
  EXPECT_FALSE(view.lines[0].lag);
}

TEST(KvctlHealth, TheLeaderOfTheHighestTermCounts) {
  EXPECT_EQ(ViewOf({Up(1, v1::ROLE_LEADER, 3, 90), Up(2, v1::ROLE_LEADER, 4, 95),
                    Up(3, v1::ROLE_FOLLOWER, 4, 95)})
                .leader_id,
            2u);
}

TEST(KvctlHealth, MembersThatNobodyNamedAreAskedToo) {
  EXPECT_EQ(UnaskedMembers({Up(1, v1::ROLE_LEADER, 3, 90)}),
            (std::vector<std::string>{"h:2", "h:3"}));
  // By another name, but the same node.
  NodeAnswer two = Up(2, v1::ROLE_FOLLOWER, 3, 90);
  two.address = "localhost:2";
  EXPECT_EQ(UnaskedMembers({Up(1, v1::ROLE_LEADER, 3, 90), two, Down("h:3")}),
            std::vector<std::string>{});
}

TEST(KvctlHealth, ANodeNamedTwiceIsShownOnce) {
  NodeAnswer again = Up(1, v1::ROLE_LEADER, 3, 90);
  again.address = "localhost:1";
  EXPECT_EQ(ViewOf({Up(1, v1::ROLE_LEADER, 3, 90), again}).lines.size(), 1u);
}

// Of `default`, which asks for 3 replicas: shards with so many voters, in a cluster of `nodes`, the
// last of which may be `altered`.
ClusterView Counted(std::uint64_t nodes, const std::vector<int>& voters,
                    const std::function<void(v1::NodeDescriptor&)>& altered = nullptr) {
  std::vector<NodeAnswer> answers;
  v1::ListNodesResponse known;
  for (std::uint64_t node = 1; node <= nodes; ++node) {
    answers.push_back(Up(node, node == 1 ? v1::ROLE_LEADER : v1::ROLE_FOLLOWER, 3, 90));
    v1::NodeDescriptor& descriptor = *known.add_descriptors();
    descriptor.set_node_id(node);
    descriptor.set_role(v1::NODE_ROLE_ACTIVE);
    descriptor.set_weight(100);
    (*descriptor.mutable_labels())["disk"] = "ssd";
    v1::NodeReport& report = *known.add_reports();
    report.set_node_id(node);
    report.set_bytes_stored(95);
  }
  if (altered) altered(*known.mutable_descriptors()->rbegin());
  v1::Keyspace keyspace;
  keyspace.set_id(1);
  keyspace.set_name("default");
  keyspace.set_replicas(3);
  (*keyspace.mutable_require())["disk"] = "ssd";
  std::vector<v1::Shard> shards;
  for (const int count : voters) {
    v1::Shard& shard = shards.emplace_back();
    shard.set_keyspace_id(1);
    shard.set_group_id(shards.size() + 1);
    for (int voter = 1; voter <= count; ++voter) shard.add_voters(voter);
  }
  ClusterView view = ViewOf(answers);
  CountReplicas({keyspace}, shards, known, view);
  return view;
}

TEST(KvctlHealth, AShardThatTheNextLossStopsIsAProblemWhereNodesLack) {
  const ClusterView view = Counted(2, {3, 2, 2});
  ASSERT_EQ(view.problems.size(), 1u);
  EXPECT_NE(view.problems[0].find("`default` lacks replicas of 2 shard(s): shard 3 has 2 of 3"),
            std::string::npos)
      << view.problems[0];
  EXPECT_TRUE(view.notes.empty());
}

TEST(KvctlHealth, AShardThatIsBeingRepairedIsNamedAndNoProblem) {
  const ClusterView view = Counted(3, {2, 3});
  EXPECT_TRUE(view.problems.empty());
  ASSERT_EQ(view.notes.size(), 1u);
  EXPECT_NE(view.notes[0].find("shard 2 has 2 of 3; the balancer adds them"), std::string::npos)
      << view.notes[0];
  EXPECT_TRUE(Counted(3, {3, 3}).notes.empty());
}

TEST(KvctlHealth, ANodeThatGetsNoReplicasMendsNothing) {
  using Node = v1::NodeDescriptor;
  const std::function<void(Node&)> unfit[] = {
      [](Node& node) { (*node.mutable_labels())["disk"] = "hdd"; },
      [](Node& node) { node.set_role(v1::NODE_ROLE_DRAINING); },
      [](Node& node) { node.set_weight(0); },
      [](Node& node) { node.set_disk_bytes(100); },  // of which 95 are used
  };
  for (const auto& altered : unfit) {
    const ClusterView view = Counted(3, {2, 3}, altered);
    EXPECT_TRUE(view.notes.empty());
    ASSERT_EQ(view.problems.size(), 1u);
    EXPECT_NE(view.problems[0].find("add a node (`kvd --join`); only active ones with room and "
                                    "disk=ssd count"),
              std::string::npos)
        << view.problems[0];
  }
}

TEST(KvctlHealth, AClusterOfOneNodeIsMeantSo) {
  const ClusterView view = Counted(1, {1});
  EXPECT_TRUE(view.problems.empty());
  EXPECT_EQ(view.notes.size(), 1u);
}

}  // namespace
}  // namespace flotilla::kvctl
