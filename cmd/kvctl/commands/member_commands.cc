// member list|add|remove|promote, leader transfer.
#include <fmt/format.h>

#include <algorithm>

#include "base/address.h"
#include "base/types.h"
#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cluster/asking.h"
#include "cmd/kvctl/cluster/names.h"
#include "cmd/kvctl/cluster/shards.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/table.h"
#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {
namespace {

// Until a node's replicas have found other places.
constexpr Duration kEmptyingTimeout = std::chrono::minutes(1);
// A node without a cluster asks its --join addresses more often than this.
constexpr Duration kJoiningTime = std::chrono::seconds(5);

Status ListMembers(Session& session) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  ASSIGN_OR_RETURN(const v1::ListNodesResponse nodes, admin->ListNodes());
  const Format format = session.FormatFor(true);
  if (format == Format::kJson) {
    JsonArray members;
    for (const v1::MemberStatus& node : nodes.nodes()) {
      members.Add(JsonObject()
                      .Number64("node_id", node.node_id())
                      .Text("address", node.address())
                      .Bool("voter", node.voter())
                      .Bool("active", node.active())
                      .Bool("in_snapshot", node.in_snapshot())
                      .Number64("match_index", node.match_index())
                      .str());
    }
    session.PrintLine(JsonObject().Raw("members", members.str()).str());
    return absl::OkStatus();
  }
  if (format == Format::kPlain) {
    for (const v1::MemberStatus& node : nodes.nodes()) {
      session.PrintLine(fmt::format("{}\t{}\t{}", node.node_id(), node.address(),
                                    node.voter() ? "voter" : "learner"));
    }
    return absl::OkStatus();
  }
  Table table({"node", "address", "role", "active", ">match"});
  for (const v1::MemberStatus& node : nodes.nodes()) {
    table.Add({fmt::format("n{}", node.node_id()), node.address(),
               node.voter() ? "voter" : "learner",
               node.in_snapshot() ? "snapshot"
               : node.active()    ? "yes"
                                  : "no",
               fmt::format("{}", node.match_index())});
  }
  session.Print(table.Render(session.Color()));
  return absl::OkStatus();
}

Status AddMember(Session& session, const std::string& address, bool learner) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  v1::AddReplicaRequest request;
  ASSIGN_OR_RETURN(*request.mutable_address(), ParseAddress(address));
  request.set_promote(!learner);
  ASSIGN_OR_RETURN(const v1::AddReplicaResponse added, admin->AddReplica(request));
  Report(session, JsonObject().Number64("node_id", added.node_id()),
         fmt::format("added n{}{}", added.node_id(),
                     learner ? "; `kvctl member promote` lets it vote on the directory" : ""));
  const auto has_joined = [&](const ClusterView& view) {
    return std::ranges::any_of(
        view.lines, [&](const StatusLine& line) { return line.node.node_id() == added.node_id(); });
  };
  if (!AwaitCluster(session, kJoiningTime, has_joined)) {
    session.Warn(fmt::format(
        "n{} has not joined yet: it must reach one of its --join addresses; see its log",
        added.node_id()));
  }
  return absl::OkStatus();
}

Status RemoveMember(Session& session, const std::string& name) {
  ASSIGN_OR_RETURN(const std::uint64_t node, FindNode(session, name));
  ASSIGN_OR_RETURN(const Duration timeout, session.Timeout());
  ASSIGN_OR_RETURN(const client::Admin* const regular, session.Admin());
  client::Admin admin =
      regular->With(regular->endpoints(), std::max<Duration>(timeout, kEmptyingTimeout));
  v1::RemoveReplicaRequest request;
  request.set_node_id(node);
  RETURN_IF_ERROR(admin.RemoveReplica(request).status());
  Report(session, JsonObject().Number64("node_id", node), fmt::format("removed n{}", node));
  return absl::OkStatus();
}

Status PromoteMember(Session& session, const std::string& name) {
  ASSIGN_OR_RETURN(const std::uint64_t node, FindNode(session, name));
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  v1::PromoteReplicaRequest request;
  request.set_node_id(node);
  RETURN_IF_ERROR(admin->PromoteReplica(request).status());
  Report(session, JsonObject().Number64("node_id", node),
         fmt::format("n{} votes on the directory", node));
  return absl::OkStatus();
}

bool IsStranger(client::Admin& admin, std::uint64_t node) {
  if (node == 0) return false;
  const StatusOr<v1::ListNodesResponse> members = admin.ListNodes();
  return members.ok() &&
         std::ranges::count(members->nodes(), node, &v1::MemberStatus::node_id) == 0;
}

Status TransferLeadership(Session& session, std::uint64_t group, const std::string& name) {
  if (group == 0) {
    const bool of_default = session.flags.keyspace.empty();
    v1::ListShardsRequest listing;
    listing.set_keyspace(of_default ? "default" : session.flags.keyspace);
    const StatusOr<std::vector<v1::Shard>> shards = FetchShards(session, listing);
    if (!shards.ok() && !of_default) return shards.status();
    group = shards.ok() && !shards->empty() ? shards->front().group_id() : kFirstDataGroup.value();
  }
  v1::TransferLeadershipRequest request;
  request.set_group_id(group);
  if (!name.empty()) {
    ASSIGN_OR_RETURN(const std::uint64_t node, FindNode(session, name));
    request.set_node_id(node);
  }
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  const StatusOr<v1::TransferLeadershipResponse> now = admin->TransferLeadership(request);
  if (ReasonOf(now.status()) == Reason::kMembershipRefused &&
      IsStranger(*admin, request.node_id())) {
    return Error(Reason::kMembershipRefused,
                 fmt::format("there is no node {}: see `kvctl member list`", request.node_id()));
  }
  RETURN_IF_ERROR(now.status());
  Report(session, JsonObject().Number64("leader_id", now->leader_id()),
         fmt::format("n{} leads group {}", now->leader_id(), group));
  return absl::OkStatus();
}

}  // namespace

void AddMemberCommands(CLI::App& app, Session& session) {
  const auto run = [&session](const Status& status) {
    if (!status.ok()) session.Fail(status);
  };
  auto node = std::make_shared<std::string>();
  auto group = std::make_shared<std::uint64_t>(0);
  auto learner = std::make_shared<bool>(false);

  CLI::App* member = AddCommand(app, "member",
                                "List, add and remove the nodes of the cluster.\n\nEach member is "
                                "a voter or a learner of the directory, the Raft group that stores "
                                "the cluster's metadata. Both kinds hold shard replicas.",
                                {{"", "kvctl member list"}});
  member->require_subcommand(1);
  CLI::App* command = AddCommand(
      *member, "list", "List the members with their addresses and their roles in the directory.",
      {{"", "kvctl member list -o table"}});
  command->callback([=, &session] { run(ListMembers(session)); });
  command = AddCommand(
      *member, "add",
      "Add a running node to the cluster.\n\nStart the node first, with an empty data directory "
      "and `kvd --join`. Such a node asks to join by itself, so this command is rarely needed. The "
      "node must be able to reach one of its --join addresses in either case.",
      {{"", "kvctl member add db4:7101 --learner"}});
  command->add_option("ADDRESS", *node, "The node's address, as HOST:PORT.")->required();
  command->add_flag("--learner", *learner, "Add the node as a non-voting member of the directory.");
  command->callback([=, &session] { run(AddMember(session, *node, *learner)); });
  command = AddCommand(*member, "remove",
                       "Move a node's replicas to other nodes and remove it from the "
                       "cluster.\n\nWaits for a minute, or for --timeout if that is longer. Exit "
                       "code 7 means that the removal may still be in progress.",
                       {{"", "kvctl member remove n4"}});
  command->add_option("NODE", *node, kNodeHelp)->required();
  command->callback([=, &session] { run(RemoveMember(session, *node)); });
  command = AddCommand(*member, "promote", "Make a learner a voting member of the directory.",
                       {{"", "kvctl member promote n4"}});
  command->add_option("NODE", *node, kNodeHelp)->required();
  command->callback([=, &session] { run(PromoteMember(session, *node)); });

  CLI::App* leader = AddCommand(app, "leader", "Move the leadership of a Raft group.",
                                {{"", "kvctl leader transfer"}});
  leader->require_subcommand(1);
  command =
      AddCommand(*leader, "transfer", "Transfer a group's leadership to another voter.",
                 {{"Make node 2 the leader of group 3.", "kvctl leader transfer n2 --group 3"}});
  command->add_option("NODE", *node,
                      "The new leader's ID or address. The default is the most up-to-date voter.");
  AddOption(*command, "--group GROUP", *group, "The group's ID. Group 1 is the directory.")
      ->default_str("the first shard of --keyspace");
  command->callback([=, &session] { run(TransferLeadership(session, *group, *node)); });
}

}  // namespace flotilla::kvctl
