// role add|list|grant|revoke|delete.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cluster/access_change.h"
#include "cmd/kvctl/output/table.h"

namespace flotilla::kvctl {
namespace {

struct RoleFlags {
  std::string name;
  std::string permission;
  std::string keyspace;
  std::optional<std::string> prefix;
  std::optional<std::string> from;
  std::optional<std::string> to;
  bool own = false;
};

template <class Request>
Request NamingRole(const RoleFlags& flags) {
  Request request;
  request.set_name(flags.name);
  return request;
}

std::string ShowGrantedRange(Session& session, const v1::RangeGrant& grant) {
  return fmt::format("[{}, {})", session.Show(grant.start()), session.Show(grant.end()));
}

Status SetGrant(Session& session, const RoleFlags& flags, bool granted) {
  // An unset shell variable must not widen a grant to the whole keyspace.
  if (flags.prefix == "") {
    return Error(Reason::kBadRequest, "--prefix is empty: leave it out for the whole keyspace");
  }
  auto request = NamingRole<v1::AlterRoleRequest>(flags);
  if (flags.from == "" || flags.to == "") {
    return Error(Reason::kBadRequest, "--from or --to is empty: leave it out for no bound");
  }
  const auto describe = [&](auto& grant) {
    grant.set_permission(flags.permission == "read"    ? v1::PERMISSION_READ
                         : flags.permission == "write" ? v1::PERMISSION_WRITE
                                                       : v1::PERMISSION_ADMIN);
    grant.set_keyspace(Escape(flags.keyspace));
  };
  ASSIGN_OR_RETURN(const std::string prefix, session.Argument(flags.prefix.value_or("")));
  std::string keys = flags.prefix ? ", prefix " + session.Show(prefix) : "";
  if (flags.from || flags.to) {
    v1::RangeGrant& grant = *(granted ? request.add_grant_ranges() : request.add_revoke_ranges());
    describe(grant);
    ASSIGN_OR_RETURN(*grant.mutable_start(), session.Argument(flags.from.value_or("")));
    ASSIGN_OR_RETURN(*grant.mutable_end(), session.Argument(flags.to.value_or("")));
    keys = ", keys " + ShowGrantedRange(session, grant);
  } else {
    v1::Grant& grant = *(granted ? request.add_grant() : request.add_revoke());
    describe(grant);
    grant.set_prefix(prefix);
  }
  RETURN_IF_ERROR(ChangeAccess(
      session, &v1::Auth::Stub::AlterRole, request,
      fmt::format("role {} {} {} on keyspace {}{}", flags.name, granted ? "has" : "no longer has",
                  flags.permission, Escape(flags.keyspace), keys)));
  if (granted && prefix.ends_with('*')) {
    session.Warn("`*` is no wildcard in a prefix: it matches only keys that have a `*` there");
  }
  if (!granted || flags.keyspace == "*") return absl::OkStatus();
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  v1::ListKeyspacesRequest lookup;
  lookup.set_name(flags.keyspace);
  if (ReasonOf(admin->Directory(&v1::Directory::Stub::ListKeyspaces, lookup).status()) ==
      Reason::kKeyspaceNotFound) {
    session.Warn(fmt::format("there is no keyspace {} yet", flags.keyspace));
  }
  return absl::OkStatus();
}

StatusOr<v1::ListRolesResponse> FetchRoles(Session& session, const RoleFlags& flags) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  if (!flags.own)
    return admin->Auth(&v1::Auth::Stub::ListRoles, NamingRole<v1::ListRolesRequest>(flags));
  ASSIGN_OR_RETURN(const v1::AuthStatus status, admin->Auth(&v1::Auth::Stub::GetAuthStatus, {}));
  if (!status.has_user())
    return Error(Reason::kUnauthenticated, "--own needs a user's certificate or password");
  if (status.roles().empty() && !status.user().roles().empty())
    return Error(Reason::kVersionMismatch, "the node runs a release that does not support --own");
  v1::ListRolesResponse listing;
  *listing.mutable_roles() = status.roles();
  return listing;
}

Status ListRoles(Session& session, const RoleFlags& flags) {
  ASSIGN_OR_RETURN(const v1::ListRolesResponse listing, FetchRoles(session, flags));
  const Format format = session.FormatFor(true);
  Table table({"role", "permission", "keyspace", "prefix"});
  const auto add_row = [&](const std::vector<std::string>& row) {
    if (format == Format::kPlain) session.PrintLine(fmt::format("{}", fmt::join(row, "\t")));
    table.Add(row);
  };
  JsonArray roles;
  for (const v1::RoleInfo& role : listing.roles()) {
    if (role.grants().empty() && role.range_grants().empty()) {
      add_row({role.name(), role.built_in() ? role.description() : "none", "", ""});
    }
    JsonArray grants;
    for (const v1::Grant& grant : role.grants()) {
      const std::string permission = Lower(v1::Permission_Name(grant.permission()), "PERMISSION_");
      add_row({role.name(), permission, grant.keyspace(), session.Show(grant.prefix())});
      JsonObject json;
      json.Text("permission", permission).Text("keyspace", grant.keyspace());
      grants.Add(json.Bytes("prefix", grant.prefix()).str());
    }
    JsonArray ranges;
    for (const v1::RangeGrant& grant : role.range_grants()) {
      const std::string permission = Lower(v1::Permission_Name(grant.permission()), "PERMISSION_");
      add_row({role.name(), permission, grant.keyspace(), ShowGrantedRange(session, grant)});
      JsonObject json;
      json.Text("permission", permission).Text("keyspace", grant.keyspace());
      ranges.Add(json.Bytes("start", grant.start()).Bytes("end", grant.end()).str());
    }
    JsonObject json;
    json.Text("name", role.name()).Bool("built_in", role.built_in());
    if (!role.range_grants().empty()) json.Raw("range_grants", ranges.str());
    roles.Add(json.Raw("grants", grants.str()).str());
  }
  if (format == Format::kJson) session.PrintLine(JsonObject().Raw("roles", roles.str()).str());
  if (format == Format::kTable) session.Print(table.Render(session.Color()));
  return absl::OkStatus();
}

void AddGrantArguments(CLI::App& command, RoleFlags& flags) {
  command
      .add_option("PERMISSION", flags.permission,
                  "read, write or admin. Write does not include read; admin includes both.")
      ->required()
      ->check(CLI::IsMember({"read", "write", "admin"}));
  command.add_option("KEYSPACE", flags.keyspace, "A keyspace, or '*' for all.")->required();
  CLI::Option* const prefix =
      AddOptionalText(command, "--prefix", flags.prefix, "Only the keys that start with this.")
          ->option_text("KEY");
  AddOptionalText(command, "--from", flags.from, "Only the keys from this one on.")
      ->option_text("KEY")
      ->excludes(prefix);
  AddOptionalText(command, "--to", flags.to, "Only the keys before this one.")
      ->option_text("KEY")
      ->excludes(prefix);
}

}  // namespace

void AddRoleCommands(CLI::App& app, Session& session) {
  const auto run = [&session](const Status& status) {
    if (!status.ok()) session.Fail(status);
  };
  auto flags = std::make_shared<RoleFlags>();
  CLI::App* const family = AddCommand(
      app, "role",
      "Manage roles and their grants.\n\nThese commands need TLS and the role admin. The "
      "roles admin, backup and monitor are built in.",
      {{"", "kvctl role list"}});
  family->require_subcommand(1);
  const auto add = [&](const char* name, const char* description, const char* example) {
    CLI::App* const command = AddCommand(*family, name, description, {{"", example}});
    AddAccountName(*command, "ROLE", "role", flags->name)->required(name != std::string("list"));
    return command;
  };
  add("add", "Create a role without grants.", "kvctl role add shop")->callback([=, &session] {
    run(ChangeAccess(session, &v1::Auth::Stub::CreateRole,
                     NamingRole<v1::CreateRoleRequest>(*flags), "added role " + flags->name));
  });
  CLI::App* command = add("list", "List the grants of all roles, or of one.", "kvctl role list");
  command->add_flag("--own", flags->own, "List only your own roles. Every user may do that.")
      ->excludes("ROLE");
  command->callback([=, &session] { run(ListRoles(session, *flags)); });
  command = add("grant", "Give a role a permission on a keyspace, a prefix or a range of keys.",
                "kvctl role grant shop read default --prefix orders/");
  AddGrantArguments(*command, *flags);
  command->callback([=, &session] { run(SetGrant(session, *flags, true)); });
  command = add("revoke", "Remove a grant, named as it was given.",
                "kvctl role revoke shop read default --prefix orders/");
  AddGrantArguments(*command, *flags);
  command->callback([=, &session] { run(SetGrant(session, *flags, false)); });
  add("delete", "Delete a role, and take it from its users.", "kvctl role delete shop")
      ->callback([=, &session] {
        run(ChangeAccess(session, &v1::Auth::Stub::DeleteRole,
                         NamingRole<v1::DeleteRoleRequest>(*flags), "deleted role " + flags->name));
      });
}

}  // namespace flotilla::kvctl
