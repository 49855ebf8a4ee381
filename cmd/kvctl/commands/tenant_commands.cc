// tenant create|list|show|drop.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <filesystem>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "cmd/kvctl/certificates/certificate_directory.h"
#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cluster/access_change.h"
#include "cmd/kvctl/cluster/diagnosis.h"
#include "cmd/kvctl/cluster/jobs.h"
#include "cmd/kvctl/cluster/quotas.h"

namespace flotilla::kvctl {
namespace {

struct TenantFlags {
  std::string name;
  std::string directory;
  std::string lifetime = "365d";
  std::uint32_t replicas = 0;
  QuotaFlags quota;
  bool adopt = false;
  bool yes = false;
  bool purge = false;
  bool wait = true;
};

using EtcdUrls = google::protobuf::RepeatedPtrField<std::string>;

// The files that the tenant's API server needs. They need not exist.
TlsFiles FilesOfTenant(const Session& session, const TenantFlags& flags) {
  std::filesystem::path directory =
      flags.directory.empty() ? session.flags.tls_dir : flags.directory;
  std::error_code ignored;
  if (!directory.empty())
    directory = std::filesystem::absolute(directory, ignored).lexically_normal();
  const std::string stem = directory / flags.name;
  return {.ca = directory / "ca.crt", .cert = stem + ".crt", .key = stem + ".key"};
}

std::vector<std::string> ApiServerFlags(const EtcdUrls& urls, const TlsFiles& files) {
  return {fmt::format("--etcd-servers={}", fmt::join(urls, ",")), "--etcd-cafile=" + files.ca,
          "--etcd-certfile=" + files.cert, "--etcd-keyfile=" + files.key};
}

std::string JsonTexts(const auto& texts) {
  JsonArray array;
  for (const std::string& text : texts) array.Add(JsonString(text));
  return array.str();
}

// Returns whether it has made one. The tenant exists by now, so a failure is only a warning.
bool IssueTenantCertificate(Session& session, const std::string& name, const TlsFiles& files,
                            Duration lifetime) {
  const std::filesystem::path directory = std::filesystem::path(files.ca).parent_path();
  std::error_code ignored;
  if (!directory.empty() && std::filesystem::exists(files.cert, ignored)) {
    session.Note(fmt::format("{} exists, and is kept", session.Show(files.cert)));
    return false;
  }
  if (directory.empty() || !std::filesystem::exists(directory / "ca.key", ignored)) {
    session.Note(
        fmt::format("no certificate was made, for lack of the authority's key: issue one with the "
                    "common name {0}, or run `kvctl user passwd {0}`",
                    name));
    return false;
  }
  const auto written = CreateUserCertificate({.directory = directory, .lifetime = lifetime}, name);
  if (!written.ok()) {
    session.Warn(
        fmt::format("no certificate was made: {}; `kvctl cert create --user {}` tries again",
                    MessageOf(written.status()), name));
  }
  return written.ok();
}

Status CreateTenant(Session& session, const TenantFlags& flags) {
  ASSIGN_OR_RETURN(const Duration lifetime, DurationOption("--lifetime", flags.lifetime));
  if (flags.adopt && (flags.quota.given() || flags.replicas != 0)) {
    return Error(Reason::kBadRequest,
                 "--adopt keeps the keyspace's settings: change them with `kvctl keyspace alter`");
  }
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  v1::CreateTenantRequest request;
  request.set_adopt(flags.adopt);
  request.mutable_keyspace()->set_name(flags.name);
  request.mutable_keyspace()->set_replicas(flags.replicas);
  *request.mutable_keyspace()->mutable_quota() = QuotaOf(flags.quota);
  ASSIGN_OR_RETURN(const v1::CreateTenantResponse created,
                   admin->Auth(&v1::Auth::Stub::CreateTenant, request));
  const JsonArray unconfirmed = WarnOfUnconfirmed(session, created.unsettled());
  const TlsFiles files = FilesOfTenant(session, flags);
  const bool issued = IssueTenantCertificate(session, flags.name, files, lifetime);
  if (created.etcd_urls().empty())
    session.Warn("no node serves the etcd API: start them with --etcd-listen");
  if (!created.etcd_urls().empty() && created.etcd_urls(0).starts_with("http://")) {
    session.Warn(
        "the etcd port has no TLS, so the tenant's clients need a password, and an API server "
        "cannot use it");
  }
  const std::vector<std::string> arguments = ApiServerFlags(created.etcd_urls(), files);
  if (session.FormatFor(false) == Format::kJson) {
    session.PrintLine(JsonObject()
                          .Text("name", flags.name)
                          .Bool("certificate_issued", issued)
                          .Raw("etcd_urls", JsonTexts(created.etcd_urls()))
                          .Raw("api_server_flags", JsonTexts(arguments))
                          .Raw("unconfirmed_nodes", unconfirmed.str())
                          .str());
    return absl::OkStatus();
  }
  session.Note(fmt::format("created tenant {}; the flags of its API server are:", flags.name));
  for (const std::string& argument : arguments) session.PrintLine(Escape(argument));
  return absl::OkStatus();
}

struct TenantsWithUse {
  v1::ListTenantsResponse listed;
  std::map<std::string, v1::KeyspaceUse> uses;
};

// All tenants if `name` is empty.
StatusOr<TenantsWithUse> FetchTenants(Session& session, const std::string& name) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  v1::ListTenantsRequest request;
  request.set_name(name);
  TenantsWithUse found;
  ASSIGN_OR_RETURN(found.listed, admin->Auth(&v1::Auth::Stub::ListTenants, request));
  ASSIGN_OR_RETURN(const v1::DiagnoseResponse diagnosis,
                   FetchDiagnosis(session, session.flags.endpoints, {}));
  for (const v1::KeyspaceUse& use : diagnosis.snapshot().uses()) found.uses[use.keyspace()] = use;
  return found;
}

std::string StateOfTenant(const v1::TenantInfo& tenant) {
  const v1::Keyspace& keyspace = tenant.keyspace();
  if (!keyspace.own_leases()) return "no keyspace";
  if (keyspace.restoring()) return "restoring";
  if (!keyspace.alarms().empty()) return "alarm";
  return keyspace.quota().bytes() != 0 && keyspace.used_bytes() >= keyspace.quota().bytes()
             ? "full"
             : "open";
}

JsonObject TenantJson(const v1::TenantInfo& tenant, const v1::KeyspaceUse& use) {
  return JsonObject()
      .Text("name", tenant.name())
      .Text("state", StateOfTenant(tenant))
      .Raw("alarms", JsonTexts(tenant.keyspace().alarms()))
      .Raw("users", JsonTexts(tenant.users()))
      .Raw("quota", QuotaJson(tenant.keyspace().quota()).str())
      .Number64("used_bytes", tenant.keyspace().used_bytes())
      .Number64("stored_bytes", use.stored_bytes())
      .Number64("shards", tenant.keyspace().shards())
      .Number("requests_per_second", use.requests_per_second())
      .Number64("watches", use.watches())
      .Number64("recently_refused", use.recently_refused());
}

Status ListTenants(Session& session) {
  ASSIGN_OR_RETURN(TenantsWithUse found, FetchTenants(session, ""));
  const Format format = session.FormatFor(true);
  JsonArray json;
  Table table(
      {"name", "state", ">used", ">quota", ">stored", ">requests/s", ">watches", ">refused"});
  for (const v1::TenantInfo& tenant : found.listed.tenants()) {
    const v1::KeyspaceUse& use = found.uses[tenant.name()];
    const std::uint64_t used = tenant.keyspace().used_bytes();
    const std::uint64_t quota = tenant.keyspace().quota().bytes();
    json.Add(TenantJson(tenant, use).str());
    table.Add({tenant.name(), StateOfTenant(tenant), quota == 0 ? "-" : HumanBytes(used),
               quota == 0 ? "-" : HumanBytes(quota), HumanBytes(use.stored_bytes()),
               fmt::format("{:.0f}", use.requests_per_second()), std::to_string(use.watches()),
               std::to_string(use.recently_refused())});
    if (format == Format::kPlain)
      session.PrintLine(
          fmt::format("{}\t{}\t{}\t{}", tenant.name(), StateOfTenant(tenant), used, quota));
  }
  if (format == Format::kJson) session.PrintLine(JsonObject().Raw("tenants", json.str()).str());
  if (format == Format::kTable) session.Print(table.Render(session.Color()));
  return absl::OkStatus();
}

Status ShowTenant(Session& session, const TenantFlags& flags) {
  ASSIGN_OR_RETURN(TenantsWithUse found, FetchTenants(session, flags.name));
  const v1::TenantInfo& tenant = found.listed.tenants(0);
  const v1::KeyspaceUse& use = found.uses[tenant.name()];
  const std::vector<std::string> arguments =
      ApiServerFlags(found.listed.etcd_urls(), FilesOfTenant(session, flags));
  if (session.FormatFor(false) == Format::kJson) {
    session.PrintLine(TenantJson(tenant, use).Raw("api_server_flags", JsonTexts(arguments)).str());
    return absl::OkStatus();
  }
  Table table({"field", "value"});
  table.Add({"name", tenant.name()});
  table.Add({"state", StateOfTenant(tenant)});
  if (const auto& alarms = tenant.keyspace().alarms(); !alarms.empty())
    table.Add({"alarms", fmt::format("{}", fmt::join(alarms, ", "))});
  table.Add({"users", fmt::format("{}", fmt::join(tenant.users(), ", "))});
  AddQuotaRows(tenant.keyspace(), table);
  table.Add({"stored", HumanBytes(use.stored_bytes())});
  table.Add({"shards", std::to_string(tenant.keyspace().shards())});
  table.Add({"requests", fmt::format("{:.0f} a second; {} refused in the last minute",
                                     use.requests_per_second(), use.recently_refused())});
  table.Add({"watches", std::to_string(use.watches())});
  for (const std::string& argument : arguments)
    table.Add({&argument == arguments.data() ? "API server" : "", Escape(argument)});
  session.Print(table.Render(session.Color()));
  return absl::OkStatus();
}

Status DropTenant(Session& session, const TenantFlags& flags) {
  if (!flags.yes) {
    return Error(
        Reason::kBadRequest,
        fmt::format("this {}deletes the users and all data of tenant {}: add --yes to confirm",
                    flags.purge ? "permanently " : "", flags.name));
  }
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  v1::DropTenantRequest request;
  request.set_name(flags.name);
  request.set_purge(flags.purge);
  ASSIGN_OR_RETURN(const v1::DropTenantResponse dropped,
                   admin->Auth(&v1::Auth::Stub::DropTenant, request));
  WarnOfUnconfirmed(session, dropped.unsettled());
  const std::string outcome = "dropped tenant " + flags.name;
  if (dropped.job_id() != 0) return Begun(session, dropped.job_id(), flags.wait, outcome);
  Report(session, JsonObject(), outcome);
  return absl::OkStatus();
}

}  // namespace

void AddTenantCommands(CLI::App& app, Session& session) {
  const auto run = [&session](const Status& status) {
    if (!status.ok()) session.Fail(status);
  };
  auto flags = std::make_shared<TenantFlags>();
  CLI::App* const tenant = AddCommand(
      app, "tenant",
      "Create, inspect and drop tenants.\n\nA tenant is a keyspace, a role and a user of one name. "
      "Its clients see an etcd of their own on the cluster's etcd port. Tenants need "
      "authentication. `kvctl keyspace alter` changes their quotas.",
      {{"", "kvctl tenant list"}});
  tenant->require_subcommand(1);

  CLI::App* command = AddCommand(
      *tenant, "create",
      "Create a tenant, and print the flags of its API server.\n\nIt also makes the tenant's "
      "certificate, if the directory has the authority's key and no such certificate yet.",
      {{"", "kvctl tenant create blue --quota-bytes 8GiB"}});
  command->add_option("NAME", flags->name, "1 to 64 characters from a-z, 0-9, `_`, `-` and `.`.")
      ->required();
  AddOption(*command, "--dir PATH", flags->directory,
            "The directory of the authority and of the new certificate.")
      ->default_str("that of --tls-dir");
  AddOption(*command, "--lifetime DURATION", flags->lifetime, "How long the certificate is valid.")
      ->default_str(flags->lifetime);
  AddOption(*command, "--replicas N", flags->replicas, "Number of voting replicas of each shard.")
      ->default_str("3");
  AddQuotaFlags(*command, flags->quota, "2GiB");
  command->add_flag(
      "--adopt", flags->adopt,
      "Take the existing keyspace of that name, which was undropped or restored from a tenant's.");
  command->callback([=, &session] {
    const Status status = CreateTenant(session, *flags);
    if (ReasonOf(status) != Reason::kKeyspaceExists) return run(status);
    session.Fail(status, "add --adopt if it was a tenant's, or choose another name");
  });

  command = AddCommand(*tenant, "list", "List the tenants with their use.",
                       {{"", "kvctl tenant list -o table"}});
  command->callback([=, &session] { run(ListTenants(session)); });

  command = AddCommand(*tenant, "show", "Show a tenant's users, quotas, use and flags.",
                       {{"", "kvctl tenant show blue"}});
  AddAccountName(*command, "NAME", "tenant", flags->name)->required();
  command->callback([=, &session] { run(ShowTenant(session, *flags)); });

  command =
      AddCommand(*tenant, "drop",
                 "Delete a tenant with its users and data.\n\nThe data stays on disk for 24 hours. "
                 "`kvctl keyspace undrop` and `kvctl tenant create --adopt` bring it back.",
                 {{"", "kvctl tenant drop blue --yes"}});
  AddAccountName(*command, "NAME", "tenant", flags->name)->required();
  command->add_flag("--yes", flags->yes, "Confirm the deletion. Nothing is deleted without this.");
  command->add_flag("--purge", flags->purge,
                    "Delete the data now, with all dropped or replaced keyspaces of that name.");
  AddNoWaitFlag(*command, flags->wait);
  command->callback([=, &session] { run(DropTenant(session, *flags)); });
}

}  // namespace flotilla::kvctl
