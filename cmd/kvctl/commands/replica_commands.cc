// replica add|remove|promote: the members of one group.
#include <fmt/format.h>

#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cluster/jobs.h"
#include "cmd/kvctl/cluster/names.h"
#include "cmd/kvctl/output/json.h"

namespace flotilla::kvctl {
namespace {

struct ReplicaFlags {
  std::uint64_t group = 0;
  std::string node;
  bool learner = false;
  bool wait = true;
};

Status Change(Session& session, const ReplicaFlags& flags, bool add) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  ASSIGN_OR_RETURN(const std::uint64_t node, FindNode(session, flags.node));
  v1::MoveReplicaRequest request;
  request.set_group_id(flags.group);
  request.set_learner(flags.learner);
  if (add) {
    request.set_to_node_id(node);
  } else {
    request.set_from_node_id(node);
  }
  ASSIGN_OR_RETURN(const v1::JobResponse begun,
                   admin->Directory(&v1::Directory::Stub::MoveReplica, request));
  return Begun(session, begun.job_id(), flags.wait);
}

Status Promote(Session& session, const ReplicaFlags& flags) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  ASSIGN_OR_RETURN(const std::uint64_t node, FindNode(session, flags.node));
  v1::PromoteReplicaRequest request;
  request.set_group_id(flags.group);
  request.set_node_id(node);
  RETURN_IF_ERROR(admin->PromoteReplica(request).status());
  Report(session, JsonObject().Number64("group_id", flags.group).Number64("node_id", node),
         fmt::format("n{} votes in group {}", node, flags.group));
  return absl::OkStatus();
}

}  // namespace

void AddReplicaCommands(CLI::App& app, Session& session) {
  const auto run = [&session](const Status& status) {
    if (!status.ok()) session.Fail(status);
  };
  auto flags = std::make_shared<ReplicaFlags>();
  CLI::App* replica =
      AddCommand(app, "replica",
                 "Add, promote and remove the replicas of one group manually.\n\nThe balancer "
                 "keeps the number of voters that the keyspace asks for. To change that number, "
                 "use `kvctl keyspace alter --replicas`.",
                 {{"Add a read replica, then remove it.",
                   "kvctl replica add --group 3 --node n4 --learner\nkvctl replica remove --group "
                   "3 --node n4"}});
  replica->require_subcommand(1);
  const auto add = [&](const char* name, const char* help, std::vector<HelpExample> examples) {
    CLI::App* command = AddCommand(*replica, name, help, std::move(examples));
    AddOption(*command, "--group GROUP", flags->group,
              "The group's ID, which is also its shard's ID.")
        ->required();
    AddOption(*command, "--node NODE", flags->node, kNodeHelp)->required();
    return command;
  };
  CLI::App* command = add("add", "Add a replica of a group on a node.",
                          {{"", "kvctl replica add --group 3 --node n4 --learner"}});
  command->add_flag("--learner", flags->learner,
                    "Add a non-voting read replica. Writes never wait for it.");
  AddNoWaitFlag(*command, flags->wait);
  command->callback([=, &session] { run(Change(session, *flags, /*add=*/true)); });
  command = add("promote", "Make a learner that has caught up a voter.",
                {{"", "kvctl replica promote --group 3 --node n4"}});
  command->callback([=, &session] { run(Promote(session, *flags)); });
  command = add("remove", "Remove a group's replica from a node.",
                {{"", "kvctl replica remove --group 3 --node n4"}});
  AddNoWaitFlag(*command, flags->wait);
  command->callback([=, &session] { run(Change(session, *flags, /*add=*/false)); });
}

}  // namespace flotilla::kvctl
