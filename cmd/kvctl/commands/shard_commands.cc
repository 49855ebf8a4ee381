// shard list|show|split|merge|move|explain.
#include <fmt/format.h>

#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cluster/jobs.h"
#include "cmd/kvctl/cluster/names.h"
#include "cmd/kvctl/cluster/replication.h"
#include "cmd/kvctl/cluster/shards.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/table.h"
#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {
namespace {

using Stub = v1::Directory::Stub;

struct ShardFlags {
  std::uint64_t shard = 0;
  std::string key;
  std::uint32_t slot = 0;
  std::string node;
  std::string from;
  std::string to;
  bool wait = true;
};

std::string Nodes(const v1::Shard& shard) {
  std::string nodes = NodeNames(shard.voters());
  if (shard.learners_size() > 0) nodes += " + " + NodeNames(shard.learners());
  return nodes;
}

std::string Leader(const v1::Shard& shard) {
  const std::uint64_t leader = shard.load().leader_id();
  return leader == 0 ? "?" : fmt::format("n{}", leader);
}

template <class List>
std::string IdsJson(const List& nodes) {
  JsonArray json;
  for (const std::uint64_t node : nodes) json.Add(fmt::format("\"{}\"", node));
  return json.str();
}

JsonObject ToJson(const v1::Shard& shard) {
  JsonObject json;
  json.Number64("group_id", shard.group_id()).Text("keyspace", shard.keyspace());
  if (Hashed(shard)) {
    json.Number64("first_slot", shard.first_slot())
        .Number64("past_last_slot", shard.past_last_slot());
  } else if (shard.keys_hidden()) {
    json.Bool("keys_hidden", true);
  } else {
    json.Bytes("start", shard.start()).Bytes("end", shard.end());
  }
  json.Number64("epoch", shard.epoch())
      .Raw("voters", IdsJson(shard.voters()))
      .Raw("learners", IdsJson(shard.learners()))
      .Bool("pinned", shard.pinned());
  if (shard.has_load()) {
    json.Number64("leader_id", shard.load().leader_id())
        .Number64("bytes", shard.load().bytes())
        .Number64("keys", shard.load().keys())
        .Number("reads_per_second", shard.load().reads_per_second())
        .Number("writes_per_second", shard.load().writes_per_second());
  }
  return json;
}

Status ListShards(Session& session, const std::string& node) {
  v1::ListShardsRequest request;
  request.set_keyspace(session.flags.keyspace);
  if (!node.empty()) {
    ASSIGN_OR_RETURN(const std::uint64_t id, FindNode(session, node));
    request.set_node_id(id);
  }
  ASSIGN_OR_RETURN(const std::vector<v1::Shard> shards, FetchShards(session, request));
  const Format format = session.FormatFor(true);
  if (format == Format::kJson) {
    JsonArray json;
    for (const v1::Shard& shard : shards) json.Add(ToJson(shard).str());
    session.PrintLine(JsonObject().Raw("shards", json.str()).str());
    return absl::OkStatus();
  }
  Table table({">shard", "keyspace", "from", "to", ">epoch", "replicas", "leader", ">size",
               ">reads/s", ">writes/s"});
  for (const v1::Shard& shard : shards) {
    if (format == Format::kPlain) {
      session.PrintLine(fmt::format("{}\t{}\t{}\t{}\t{}\t{}\t{}", shard.group_id(),
                                    shard.keyspace(), From(session, shard), To(session, shard),
                                    shard.epoch(), Nodes(shard), Leader(shard)));
      continue;
    }
    const v1::ShardLoad& load = shard.load();
    table.Add({fmt::format("{}", shard.group_id()), shard.keyspace(), From(session, shard),
               To(session, shard), fmt::format("{}", shard.epoch()), Nodes(shard), Leader(shard),
               load.bytes() == 0 ? "-" : HumanBytes(load.bytes()),
               fmt::format("{:.0f}", load.reads_per_second()),
               fmt::format("{:.0f}", load.writes_per_second())});
  }
  if (format == Format::kTable) session.Print(table.Render(session.Color()));
  return absl::OkStatus();
}

void AddRows(const Session& session, const v1::Shard& shard, Table& table) {
  table.Add({"keyspace", shard.keyspace()});
  table.Add({"shard", fmt::format("{}", shard.group_id())});
  table.Add({"from", From(session, shard)});
  table.Add({"to", To(session, shard)});
  table.Add({"epoch", fmt::format("{}", shard.epoch())});
  table.Add({"voters", NodeNames(shard.voters())});
  if (shard.learners_size() > 0) table.Add({"learners", NodeNames(shard.learners())});
  table.Add({"leader", Leader(shard)});
  if (shard.has_load()) {
    table.Add({"size",
               fmt::format("{}, ~{} keys", HumanBytes(shard.load().bytes()), shard.load().keys())});
  }
  if (shard.pinned()) {
    table.Add({"pinned", session.ForPeople() ? "yes (placed manually)" : "yes: put there by hand"});
  }
  if (shard.has_replication()) {
    table.Add(
        {"replication", ReplicationText(shard.replication()) +
                            (session.ForPeople() ? " (overrides the keyspace)" : "; its own")});
  }
}

Status ShowShard(Session& session, std::uint64_t id) {
  v1::ListShardsRequest request;
  request.set_group_id(id);
  ASSIGN_OR_RETURN(const std::vector<v1::Shard> shards, FetchShards(session, request));
  if (shards.empty()) return Error(Reason::kShardNotFound, fmt::format("there is no shard {}", id));
  if (session.FormatFor(false) == Format::kJson) {
    session.PrintLine(ToJson(shards[0]).str());
    return absl::OkStatus();
  }
  Table table({"field", "value"});
  AddRows(session, shards[0], table);
  session.Print(table.Render(session.Color()));
  return absl::OkStatus();
}

Status Explain(Session& session, const std::string& text) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  v1::LocateKeyRequest request;
  request.set_keyspace(session.flags.keyspace);
  ASSIGN_OR_RETURN(*request.mutable_key(), session.Argument(text));
  ASSIGN_OR_RETURN(const v1::LocateKeyResponse found, admin->Directory(&Stub::LocateKey, request));
  if (session.FormatFor(false) == Format::kJson) {
    JsonArray why;
    for (const std::string& reason : found.reasons()) why.Add(JsonString(reason));
    JsonObject json;
    json.Bytes("key", request.key()).Text("keyspace", found.keyspace().name());
    if (found.has_slot()) json.Number64("slot", found.slot());
    session.PrintLine(json.Raw("shard", ToJson(found.shard()).str()).Raw("why", why.str()).str());
    return absl::OkStatus();
  }
  Table table({"field", "value"});
  table.Add({"key", session.Show(request.key())});
  if (found.has_slot()) table.Add({"slot", fmt::format("{}", found.slot())});
  AddRows(session, found.shard(), table);
  for (const v1::NodeDescriptor& node : found.nodes()) {
    std::map<std::string, std::string> labels(node.labels().begin(), node.labels().end());
    std::string line = node.address();
    for (const auto& [name, value] : labels) line += fmt::format(" {}={}", name, value);
    table.Add({fmt::format("n{}", node.node_id()), line});
  }
  for (const std::string& reason : found.reasons()) table.Add({"why", reason});
  session.Print(table.Render(session.Color()));
  return absl::OkStatus();
}

Status Split(Session& session, const ShardFlags& flags, const CLI::App& given) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  v1::SplitShardRequest request;
  request.set_group_id(flags.shard);
  if (given.count("--at") > 0) {
    ASSIGN_OR_RETURN(std::string key, session.Argument(flags.key));
    request.set_key(std::move(key));
  }
  if (given.count("--at-slot") > 0) request.set_slot(flags.slot);
  ASSIGN_OR_RETURN(const v1::JobResponse begun, admin->Directory(&Stub::SplitShard, request));
  return Begun(session, begun.job_id(), flags.wait);
}

Status Merge(Session& session, const ShardFlags& flags) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  v1::MergeShardsRequest request;
  request.set_group_id(flags.shard);
  ASSIGN_OR_RETURN(const v1::JobResponse begun, admin->Directory(&Stub::MergeShards, request));
  return Begun(session, begun.job_id(), flags.wait);
}

Status Move(Session& session, const ShardFlags& flags) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  v1::MoveReplicaRequest request;
  request.set_group_id(flags.shard);
  if (!flags.from.empty()) {
    ASSIGN_OR_RETURN(const std::uint64_t from, FindNode(session, flags.from));
    request.set_from_node_id(from);
  }
  if (!flags.to.empty()) {
    ASSIGN_OR_RETURN(const std::uint64_t to, FindNode(session, flags.to));
    request.set_to_node_id(to);
  }
  ASSIGN_OR_RETURN(const v1::JobResponse begun, admin->Directory(&Stub::MoveReplica, request));
  return Begun(session, begun.job_id(), flags.wait);
}

Status Unpin(Session& session, std::uint64_t shard) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  v1::UnpinShardRequest request;
  request.set_group_id(shard);
  RETURN_IF_ERROR(admin->Directory(&Stub::UnpinShard, request).status());
  Report(session, JsonObject().Number64("group_id", shard),
         fmt::format("unpinned shard {}", shard));
  return absl::OkStatus();
}

}  // namespace

void AddShardCommands(CLI::App& app, Session& session) {
  const auto run = [&session](const Status& status) {
    if (!status.ok()) session.Fail(status);
  };
  auto flags = std::make_shared<ShardFlags>();
  CLI::App* shard =
      AddCommand(app, "shard",
                 "Inspect, split, merge and move shards.\n\nA shard is a part of a keyspace, "
                 "replicated by the Raft group with the same ID. The balancer splits, merges and "
                 "moves shards automatically; these commands do it on demand.",
                 {{"", "kvctl shard list"}});
  shard->require_subcommand(1);
  const auto add = [&](const char* name, const char* help, std::vector<HelpExample> examples) {
    CLI::App* command = AddCommand(*shard, name, help, std::move(examples));
    command->add_option("SHARD", flags->shard, "The shard's ID, from `kvctl shard list`.")
        ->required();
    return command;
  };

  CLI::App* command =
      AddCommand(*shard, "list", "List shards with their key ranges, replicas, leaders and load.",
                 {{"List the shards of one keyspace.", "kvctl shard list --keyspace orders"}});
  AddOption(*command, "--node NODE", flags->node,
            "List only shards with a replica on this node (ID or address).");
  command->callback([=, &session] { run(ListShards(session, flags->node)); });
  command = add("show", "Show the key range, replicas and size of a shard.",
                {{"", "kvctl shard show 3"}});
  command->callback([=, &session] { run(ShowShard(session, flags->shard)); });
  command = AddCommand(*shard, "explain", "Show which shard and nodes hold a key, and why.",
                       {{"", "kvctl shard explain order/1 --keyspace orders"}});
  command->add_option("KEY", flags->key, "The key. It does not have to exist.")->required();
  command->callback([=, &session] { run(Explain(session, flags->key)); });

  command =
      add("split",
          "Split a shard in two.\n\nWithout --at or --at-slot, the shard is split in the middle.",
          {{"", "kvctl shard split 3 --at order/5000"}});
  CLI::Option* at = AddOption(*command, "--at KEY", flags->key,
                              "First key of the new shard, for range partitioning.");
  AddOption(*command, "--at-slot SLOT", flags->slot,
            "First hash slot of the new shard, for hash partitioning.")
      ->excludes(at);
  AddNoWaitFlag(*command, flags->wait);
  command->callback([=, &session] { run(Split(session, *flags, *command)); });
  command = add("merge", "Merge the next shard, in key or slot order, into this one.",
                {{"", "kvctl shard merge 3"}});
  AddNoWaitFlag(*command, flags->wait);
  command->callback([=, &session] { run(Merge(session, *flags)); });
  command = add("move", "Move one replica of a shard to another node.",
                {{"", "kvctl shard move 3 --from n1 --to n4"}});
  AddOption(*command, "--from NODE", flags->from,
            "The node that gives up its replica. Without it, a replica is only added.");
  AddOption(*command, "--to NODE", flags->to,
            "The node that receives the replica. Without it, a replica is only removed.");
  AddNoWaitFlag(*command, flags->wait);
  command->callback([=, &session] { run(Move(session, *flags)); });
  command = add("unpin", "Let the balancer move a shard again whose voters were placed by hand.",
                {{"", "kvctl shard unpin 3"}});
  command->callback([=, &session] { run(Unpin(session, flags->shard)); });
}

}  // namespace flotilla::kvctl
