// keyspace create|list|show|alter|drop.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <utility>

#include "archive/catalog.h"
#include "base/text_input.h"
#include "base/units.h"
#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cluster/jobs.h"
#include "cmd/kvctl/cluster/names.h"
#include "cmd/kvctl/cluster/quotas.h"
#include "cmd/kvctl/cluster/replication.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/table.h"
#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {
namespace {

std::string StateOfKeyspace(const v1::Keyspace& keyspace) {
  if (keyspace.purge_timestamp() != 0 && keyspace.name().find('@') != std::string::npos) {
    return "retained until " + archive::DescribeTime(Timestamp(keyspace.purge_timestamp()));
  }
  if (keyspace.dropping()) return "dropping";
  return keyspace.restoring() ? "restoring" : "open";
}

using Stub = v1::Directory::Stub;

struct KeyspaceFlags {
  std::string name;
  std::string partitioning = "range";
  std::uint32_t shards = 0;
  std::vector<std::string> split_at;
  std::uint32_t replicas = 0;
  std::vector<std::string> apart;
  std::vector<std::string> require;
  std::string retention;
  ReplicationFlags replication;
  QuotaFlags quota;
  std::uint32_t learners = 0;
  bool revisions = false;
  bool accept_loss = false;
  bool dropped = false;
  bool purge = false;
  bool replace = false;
  std::string into;
  bool yes = false;
  bool wait = true;
};

using RequiredLabels = google::protobuf::Map<std::string, std::string>;

Status ParseLabels(const std::vector<std::string>& pairs, RequiredLabels& labels) {
  for (const std::string& pair : pairs) {
    const std::size_t equals = pair.find('=');
    if (equals == 0 || equals == std::string::npos) {
      return Error(
          Reason::kBadRequest,
          fmt::format("--require {} is not a label: write LABEL=VALUE, such as disk=ssd", pair));
    }
    const std::string_view text = pair;
    labels[std::string(TrimSpace(text.substr(0, equals)))] = TrimSpace(text.substr(equals + 1));
  }
  return absl::OkStatus();
}

Status ParseRetention(const std::string& text, google::protobuf::Duration& out) {
  const auto retention = ParseDuration(text);
  if (!retention.ok()) return Annotate(retention.status(), "--retention");
  out.set_seconds(retention->count() / 1'000'000'000);
  out.set_nanos(static_cast<std::int32_t>(retention->count() % 1'000'000'000));
  return absl::OkStatus();
}

std::string PartitioningOf(const v1::Keyspace& keyspace) {
  return Lower(v1::Partitioning_Name(keyspace.partitioning()), "PARTITIONING_");
}

std::string RequireOf(const v1::Keyspace& keyspace) {
  std::vector<std::string> pairs;
  for (const auto& [key, value] : keyspace.require()) pairs.push_back(key + "=" + value);
  std::sort(pairs.begin(), pairs.end());
  return fmt::format("{}", fmt::join(pairs, ","));
}

JsonObject ToJson(const v1::Keyspace& keyspace) {
  JsonArray apart;
  for (const std::string& label : keyspace.apart()) apart.Add(JsonString(label));
  std::map<std::string, std::string> sorted(keyspace.require().begin(), keyspace.require().end());
  JsonObject require;
  for (const auto& [key, value] : sorted) require.Text(key, value);
  return JsonObject()
      .Number64("id", keyspace.id())
      .Text("name", keyspace.name())
      .Text("partitioning", PartitioningOf(keyspace))
      .Number64("shards", keyspace.shards())
      .Number64("shards_min", keyspace.shards_min())
      .Number64("replicas", keyspace.replicas())
      .Number64("learners", keyspace.learners())
      .Raw("replication", ReplicationJson(keyspace.replication()))
      .Raw("apart", apart.str())
      .Raw("require", require.str())
      .Number64("retention_seconds", static_cast<std::uint64_t>(keyspace.retention().seconds()))
      .Bool("dropping", keyspace.dropping())
      .Bool("restoring", keyspace.restoring())
      .Bool("revisions", keyspace.revision_origin() != 0)
      .Number64("compacted_revision", static_cast<std::uint64_t>(keyspace.compacted_revision()))
      .Number64("purge_timestamp", keyspace.purge_timestamp())
      .Raw("quota", QuotaJson(keyspace.quota()).str())
      .Number64("used_bytes", keyspace.used_bytes());
}

void ShowAll(Session& session, const v1::ListKeyspacesResponse& found) {
  const Format format = session.FormatFor(true);
  if (format == Format::kJson) {
    JsonArray json;
    for (const v1::Keyspace& keyspace : found.keyspaces()) json.Add(ToJson(keyspace).str());
    session.PrintLine(JsonObject().Raw("keyspaces", json.str()).str());
    return;
  }
  Table table({"name", "partitioning", ">shards", ">replicas", "replication", "apart", "require",
               "retention", "state"});
  for (const v1::Keyspace& keyspace : found.keyspaces()) {
    const std::string state = StateOfKeyspace(keyspace);
    if (format == Format::kPlain) {
      session.PrintLine(fmt::format("{}\t{}\t{}\t{}\t{}", keyspace.name(), PartitioningOf(keyspace),
                                    keyspace.shards(), keyspace.replicas(), state));
      continue;
    }
    table.Add(
        {keyspace.name(), PartitioningOf(keyspace), fmt::format("{}", keyspace.shards()),
         fmt::format("{}", keyspace.replicas()),
         keyspace.replication().mode() == v1::REPLICATION_MODE_ASYNC ? "async" : "sync",
         keyspace.apart_size() == 0 ? "-" : fmt::format("{}", fmt::join(keyspace.apart(), ",")),
         keyspace.require().empty() ? "-" : RequireOf(keyspace),
         HumanSeconds(static_cast<std::uint64_t>(keyspace.retention().seconds())), state});
  }
  if (format == Format::kTable) session.Print(table.Render(session.Color()));
}

Status ListKeyspaces(Session& session, bool dropped) {
  v1::ListKeyspacesRequest request;
  request.set_dropped(dropped);
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  ASSIGN_OR_RETURN(const v1::ListKeyspacesResponse found,
                   admin->Directory(&Stub::ListKeyspaces, request));
  ShowAll(session, found);
  return absl::OkStatus();
}

Status ShowKeyspace(Session& session, const std::string& name) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  v1::ListKeyspacesRequest request;
  request.set_name(name);
  ASSIGN_OR_RETURN(const v1::ListKeyspacesResponse found,
                   admin->Directory(&Stub::ListKeyspaces, request));
  if (session.FormatFor(false) == Format::kJson) {
    session.PrintLine(ToJson(found.keyspaces(0)).str());
    return absl::OkStatus();
  }
  const v1::Keyspace& keyspace = found.keyspaces(0);
  Table table({"field", "value"});
  table.Add({"name", keyspace.name()});
  table.Add({"id", fmt::format("{}", keyspace.id())});
  table.Add({"partitioning", PartitioningOf(keyspace)});
  table.Add({"shards", fmt::format("{} (at least {})", keyspace.shards(), keyspace.shards_min())});
  table.Add({"replicas", fmt::format("{}", keyspace.replicas())});
  if (keyspace.learners() > 0) table.Add({"learners", fmt::format("{}", keyspace.learners())});
  table.Add({"replication", ReplicationText(keyspace.replication())});
  table.Add({"apart", fmt::format("{}", fmt::join(keyspace.apart(), ","))});
  table.Add({"require", RequireOf(keyspace)});
  table.Add(
      {"retention", HumanSeconds(static_cast<std::uint64_t>(keyspace.retention().seconds()))});
  table.Add({"state", StateOfKeyspace(keyspace)});
  if (keyspace.revision_origin() != 0) {
    const std::int64_t compacted = keyspace.compacted_revision();
    table.Add({"revisions", compacted == 0 ? "yes" : fmt::format("compacted at {}", compacted)});
  }
  AddQuotaRows(keyspace, table);
  session.Print(table.Render(session.Color()));
  return absl::OkStatus();
}

// An older release ignores the field.
void WarnIfQuotaIgnored(Session& session, const QuotaFlags& flags, const v1::Keyspace& keyspace) {
  const v1::Quota wanted = QuotaOf(flags);
  if (!keyspace.has_quota() &&
      (wanted.bytes() || wanted.requests_per_second() || wanted.watches() || wanted.leases()))
    session.Warn("the keyspace has no quota, because the cluster runs an older release");
}

// `replicas` is zero unless the user has asked for a number.
void WarnIfTooFewNodes(Session& session, client::Admin& admin, std::uint32_t replicas) {
  if (replicas <= 1) return;
  const StatusOr<v1::ListNodesResponse> members = admin.ListNodes();
  if (!members.ok() || std::cmp_less_equal(replicas, members->nodes_size())) return;
  session.Warn(fmt::format("each shard has only {} of its {} replicas until more nodes join",
                           members->nodes_size(), replicas));
}

Status CreateKeyspace(Session& session, const KeyspaceFlags& flags) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  v1::CreateKeyspaceRequest request;
  request.set_name(flags.name);
  request.set_partitioning(flags.partitioning == "hash" ? v1::PARTITIONING_HASH
                                                        : v1::PARTITIONING_RANGE);
  request.set_replicas(flags.replicas);
  request.set_shards(flags.shards);
  for (const std::string& key : flags.split_at) {
    ASSIGN_OR_RETURN(*request.add_split_keys(), session.Argument(key));
  }
  for (const std::string& label : flags.apart) request.add_apart(label);
  RETURN_IF_ERROR(ParseLabels(flags.require, *request.mutable_require()));
  if (!flags.retention.empty()) {
    RETURN_IF_ERROR(ParseRetention(flags.retention, *request.mutable_retention()));
  }
  if (flags.replication.given()) {
    RETURN_IF_ERROR(FillReplication(flags.replication, *request.mutable_replication()));
  }
  request.set_learners(flags.learners);
  if (flags.revisions) request.set_revisions(true);
  if (flags.quota.given()) *request.mutable_quota() = QuotaOf(flags.quota);
  const auto created = admin->Directory(&Stub::CreateKeyspace, request);
  RETURN_IF_ERROR(created.status());
  WarnIfQuotaIgnored(session, flags.quota, created->keyspace());
  WarnIfTooFewNodes(session, *admin, flags.replicas);
  if (flags.revisions && created->keyspace().revision_origin() == 0) {
    session.Warn("the keyspace has no revisions, because the cluster runs an older release");
  }
  Report(session, ToJson(created->keyspace()),
         fmt::format("created {} with {} shard{}", flags.name, created->keyspace().shards(),
                     created->keyspace().shards() == 1 ? "" : "s"));
  return absl::OkStatus();
}

Status AlterKeyspace(Session& session, const KeyspaceFlags& flags, const CLI::App& given) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  v1::AlterKeyspaceRequest request;
  request.set_name(flags.name);
  if (given.count("--replicas") > 0) request.set_replicas(flags.replicas);
  if (given.count("--apart") > 0) {
    auto& names = *request.mutable_apart();
    for (const std::string& label : flags.apart) {
      if (label != "none") names.add_names(label);
    }
  }
  if (given.count("--require") > 0) {
    auto& values = *request.mutable_require()->mutable_values();
    if (flags.require != std::vector<std::string>{"none"}) {
      RETURN_IF_ERROR(ParseLabels(flags.require, values));
    }
  }
  if (!flags.retention.empty()) {
    RETURN_IF_ERROR(ParseRetention(flags.retention, *request.mutable_retention()));
  }
  if (flags.replication.given()) {
    RETURN_IF_ERROR(FillReplication(flags.replication, *request.mutable_replication()));
  }
  if (given.count("--learners") > 0) request.set_learners(flags.learners);
  request.set_accept_loss(flags.accept_loss);
  if (flags.quota.given()) *request.mutable_quota() = QuotaOf(flags.quota);
  ASSIGN_OR_RETURN(const v1::AlterKeyspaceResponse altered,
                   admin->Directory(&Stub::AlterKeyspace, request));
  WarnIfTooFewNodes(session, *admin, request.replicas());
  NoteUnsettled(session, altered.unsettled());
  WarnIfQuotaIgnored(session, flags.quota, altered.keyspace());
  Report(session, ToJson(altered.keyspace()),
         fmt::format("altered {}; {}", flags.name,
                     session.ForPeople() ? "the balancer moves replicas in the background if needed"
                                         : "the balancer follows"));
  return absl::OkStatus();
}

Status DropKeyspace(Session& session, const KeyspaceFlags& flags) {
  if (!flags.yes) {
    return Error(Reason::kBadRequest,
                 fmt::format("this {}deletes all data in keyspace {}: add --yes to confirm",
                             flags.purge ? "permanently " : "", flags.name));
  }
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  v1::DropKeyspaceRequest request;
  request.set_purge(flags.purge);
  request.set_name(flags.name);
  ASSIGN_OR_RETURN(const v1::DropKeyspaceResponse dropped,
                   admin->Directory(&Stub::DropKeyspace, request));
  return Begun(session, dropped.job_id(), flags.wait, "dropped keyspace " + flags.name);
}

Status UndropKeyspace(Session& session, const KeyspaceFlags& flags) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  v1::UndropKeyspaceRequest request;
  request.set_name(flags.name);
  request.set_into(flags.into);
  request.set_replace(flags.replace);
  ASSIGN_OR_RETURN(const v1::UndropKeyspaceResponse begun,
                   admin->Directory(&Stub::UndropKeyspace, request));
  return Begun(session, begun.job_id(), flags.wait, "brought back keyspace " + flags.name);
}

// Only a new keyspace has defaults: `alter` leaves a setting that is not given unchanged.
void AddPolicy(CLI::App& command, KeyspaceFlags& flags, bool is_new) {
  const auto trim = [](const std::string& text) { return std::string(TrimSpace(text)); };
  AddOption(command, "--replicas N", flags.replicas, "Number of voting replicas of each shard.")
      ->default_str(is_new ? "3" : "");
  AddOption(command, "--learners N", flags.learners,
            "Number of non-voting read replicas of each shard.")
      ->default_str(is_new ? "0" : "");
  AddOption(command, "--apart LABEL,...", flags.apart,
            "Spread each shard's replicas over nodes that differ in this label, such as zone.")
      ->transform(trim)
      ->delimiter(',')
      ->allow_extra_args(false);  // what follows is the command's
  AddOption(command, "--require LABEL=VALUE,...", flags.require,
            "Place replicas only on nodes that have all of these labels.")
      ->transform(trim)
      ->delimiter(',')
      ->allow_extra_args(false);
  AddOption(command, "--retention DURATION", flags.retention,
            "How long old versions stay readable with --at and `kvctl history`.")
      ->default_str(is_new ? "that of the default keyspace" : "");
  AddOption(command, "--replication MODE", flags.replication.mode,
            "sync acknowledges a write once a majority has it. async acknowledges it once the "
            "leader has it, so a failover can lose recent writes.")
      ->default_str(is_new ? "sync" : "")
      ->check(CLI::IsMember({"sync", "async"}));
  AddLagFlags(command, flags.replication, is_new);
  AddQuotaFlags(command, flags.quota);
}

}  // namespace

void AddKeyspaceCommands(CLI::App& app, Session& session) {
  const auto run = [&session](const Status& status) {
    if (!status.ok()) session.Fail(status);
  };
  constexpr char kNameHelp[] = "The keyspace's name.";
  auto flags = std::make_shared<KeyspaceFlags>();
  CLI::App* keyspace = AddCommand(
      app, "keyspace",
      "Create, inspect, change and drop keyspaces.\n\nA keyspace is a named set of keys with its "
      "own partitioning, replication and placement. Select one with the global --keyspace option.",
      {{"", "kvctl keyspace list"}});
  keyspace->require_subcommand(1);

  CLI::App* command =
      AddCommand(*keyspace, "create", "Create a keyspace.",
                 {{"Create a keyspace and write to it.",
                   "kvctl keyspace create orders\nkvctl --keyspace orders put order/1 pending"},
                  {"Spread keys over four shards by hash.",
                   "kvctl keyspace create sessions --partitioning hash --shards 4"},
                  {"Trade durability for lower write latency.",
                   "kvctl keyspace create metrics --replication async --max-lag 500ms"}});
  command->add_option("NAME", flags->name, "1 to 128 characters from a-z, 0-9, `_`, `-` and `.`.")
      ->required();
  AddOption(*command, "--partitioning KIND", flags->partitioning,
            "How keys map to shards: range keeps neighboring keys together, and hash spreads them "
            "evenly.")
      ->default_str(flags->partitioning)
      ->check(CLI::IsMember({"range", "hash"}));
  AddOption(*command, "--shards N", flags->shards,
            "Initial number of shards, for hash partitioning.")
      ->default_str("1");
  AddOption(*command, "--split-at KEY", flags->split_at,
            "Start a shard at this key, for range partitioning. Repeat the option for more shards.")
      ->allow_extra_args(false);
  command->add_flag(
      "--revisions", flags->revisions,
      "Store the revisions and lease of each key, as the etcd API needs. This is the "
      "default for the name `etcd`. It needs range partitioning and sync replication.");
  AddPolicy(*command, *flags, /*is_new=*/true);
  command->callback([=, &session] { run(CreateKeyspace(session, *flags)); });

  command =
      AddCommand(*keyspace, "list", "List the keyspaces.", {{"", "kvctl keyspace list -o table"}});
  command->add_flag("--dropped", flags->dropped, "List those that can be undropped instead.");
  command->callback([=, &session] { run(ListKeyspaces(session, flags->dropped)); });
  command = AddCommand(*keyspace, "show", "Show the settings of a keyspace.",
                       {{"", "kvctl keyspace show orders"}});
  command->add_option("NAME", flags->name, kNameHelp)->required();
  command->callback([=, &session] { run(ShowKeyspace(session, flags->name)); });

  command = AddCommand(*keyspace, "alter",
                       "Change the settings of a keyspace.\n\nSettings that are not given stay "
                       "unchanged. `--apart none` and `--require none` remove those constraints. "
                       "The balancer moves replicas in the background to match.",
                       {{"", "kvctl keyspace alter orders --retention 1h"}});
  command->add_option("NAME", flags->name, kNameHelp)->required();
  AddPolicy(*command, *flags, /*is_new=*/false);
  command->add_flag("--accept-loss", flags->accept_loss,
                    "Stop reporting the ranges that a recovery has lost. `kvctl restore --lost` "
                    "can then no longer fill them.");
  command->callback([=, &session] { run(AlterKeyspace(session, *flags, *command)); });

  command =
      AddCommand(*keyspace, "drop",
                 "Delete a keyspace and all of its data.\n\nFrom cluster version 14 on, the data "
                 "stays on disk for 24 hours, and `kvctl keyspace undrop` brings it back.",
                 {{"", "kvctl keyspace drop sessions --yes"}});
  command->add_option("NAME", flags->name, kNameHelp)->required();
  command->add_flag("--yes", flags->yes, "Confirm the deletion. Nothing is deleted without this.");
  AddNoWaitFlag(*command, flags->wait);
  command->add_flag("--purge", flags->purge,
                    "Delete the data now. NAME may also be from `kvctl keyspace list --dropped`.");
  command->callback([=, &session] { run(DropKeyspace(session, *flags)); });

  command = AddCommand(*keyspace, "undrop",
                       "Bring back a keyspace that was dropped or replaced in the last 24 hours.",
                       {{"", "kvctl keyspace undrop sessions"}});
  command
      ->add_option("NAME", flags->name,
                   "Its name, which means the last one dropped, or NAME@ID from `kvctl keyspace "
                   "list --dropped`.")
      ->required();
  AddOption(*command, "--into NAME", flags->into, "Give it this name.");
  command->add_flag("--replace", flags->replace,
                    "Drop the keyspace that has the name by now, in the same step.");
  AddNoWaitFlag(*command, flags->wait);
  command->callback([=, &session] { run(UndropKeyspace(session, *flags)); });
}

}  // namespace flotilla::kvctl
