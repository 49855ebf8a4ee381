// user add|list|passwd|grant|revoke|limit|delete.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/text_input.h"
#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cli/password_source.h"
#include "cmd/kvctl/cluster/access_change.h"
#include "cmd/kvctl/output/table.h"

namespace flotilla::kvctl {
namespace {

struct UserFlags {
  std::string name;
  std::string role;
  std::vector<std::string> roles;
  std::string password_file;
  bool no_password = false;
  std::optional<std::uint32_t> requests_per_second;
  std::optional<std::uint32_t> streams;
  std::optional<std::uint32_t> transactions;
  bool reset = false;
};

// It connects first, so that a prompt for the caller's own password comes first.
StatusOr<std::string> NewPasswordOf(Session& session, const UserFlags& flags) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  if (flags.no_password) return "";
  if (!admin->tls() && !session.flags.plaintext_password) {
    return Error(Reason::kBadRequest, "passwords travel only over TLS: pass --tls-dir");
  }
  const PasswordSource source{.option = "--new-password-file",
                              .file = flags.password_file,
                              .variable = "KVCTL_NEW_PASSWORD",
                              .confirm = true};
  return source.Read("New password of " + flags.name);
}

Status AddUser(Session& session, const UserFlags& flags) {
  v1::CreateUserRequest request;
  request.set_name(flags.name);
  for (const std::string& list : flags.roles) {
    for (const std::string& role : SplitCommaList(list)) {
      RETURN_IF_ERROR(auth::CheckName("role", role));
      request.add_roles(role);
    }
  }
  ASSIGN_OR_RETURN(*request.mutable_password(), NewPasswordOf(session, flags));
  return ChangeAccess(session, &v1::Auth::Stub::CreateUser, request, "added user " + flags.name);
}

Status SetUserPassword(Session& session, const UserFlags& flags) {
  v1::SetPasswordRequest request;
  request.set_name(flags.name);
  ASSIGN_OR_RETURN(*request.mutable_password(), NewPasswordOf(session, flags));
  if (session.flags.user == flags.name) request.set_current_password(session.password());
  return ChangeAccess(session, &v1::Auth::Stub::SetPassword, request,
                      fmt::format("{} the password of user {}",
                                  flags.no_password ? "removed" : "changed", flags.name));
}

Status SetUserRole(Session& session, const UserFlags& flags, bool has) {
  v1::AlterUserRequest request;
  request.set_name(flags.name);
  *(has ? request.add_add_roles() : request.add_remove_roles()) = flags.role;
  return ChangeAccess(
      session, &v1::Auth::Stub::AlterUser, request,
      fmt::format("user {} {} the role {}", flags.name, has ? "has" : "no longer has", flags.role));
}

Status LimitUser(Session& session, const UserFlags& flags) {
  if (!flags.requests_per_second && !flags.streams && !flags.transactions && !flags.reset) {
    return Error(Reason::kBadRequest, "give a limit, or --reset");
  }
  v1::AlterUserRequest request;
  request.set_name(flags.name);
  request.set_reset_limits(flags.reset);
  v1::UserLimits& limits = *request.mutable_limits();
  if (flags.requests_per_second) limits.set_requests_per_second(*flags.requests_per_second);
  if (flags.streams) limits.set_streams(*flags.streams);
  if (flags.transactions) limits.set_transactions(*flags.transactions);
  return ChangeAccess(session, &v1::Auth::Stub::AlterUser, request,
                      "changed the limits of user " + flags.name);
}

Status DeleteUser(Session& session, const UserFlags& flags) {
  v1::DeleteUserRequest request;
  request.set_name(flags.name);
  return ChangeAccess(session, &v1::Auth::Stub::DeleteUser, request, "deleted user " + flags.name);
}

Status ListUsers(Session& session, const UserFlags& flags) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  v1::ListUsersRequest request;
  request.set_name(flags.name);
  ASSIGN_OR_RETURN(const v1::ListUsersResponse listing,
                   admin->Auth(&v1::Auth::Stub::ListUsers, request));
  const Format format = session.FormatFor(true);
  JsonArray users;
  Table table({"user", "roles", "password", ">requests/s", ">streams", ">transactions"});
  for (const v1::UserInfo& user : listing.users()) {
    JsonArray roles;
    for (const std::string& role : user.roles()) roles.Add(JsonString(role));
    JsonObject json;
    json.Text("name", user.name()).Raw("roles", roles.str());
    json.Bool("has_password", user.has_password());
    std::vector<std::string> row = {user.name(), fmt::format("{}", fmt::join(user.roles(), ",")),
                                    user.has_password() ? "yes" : "no"};
    const auto add_limit = [&](const char* name, bool set, std::uint32_t limit) {
      json.Raw(name, set ? std::to_string(limit) : "null");
      row.push_back(!set ? "default" : limit == 0 ? "unlimited" : std::to_string(limit));
    };
    const v1::UserLimits& limits = user.limits();
    add_limit("requests_per_second", limits.has_requests_per_second(),
              limits.requests_per_second());
    add_limit("streams", limits.has_streams(), limits.streams());
    add_limit("transactions", limits.has_transactions(), limits.transactions());
    users.Add(json.str());
    if (format == Format::kPlain) session.PrintLine(fmt::format("{}", fmt::join(row, "\t")));
    table.Add(row);
  }
  if (format == Format::kJson) session.PrintLine(JsonObject().Raw("users", users.str()).str());
  if (format == Format::kTable) session.Print(table.Render(session.Color()));
  return absl::OkStatus();
}

void AddNewPasswordOptions(CLI::App& command, UserFlags& flags) {
  CLI::Option* const file =
      AddOption(command, "--new-password-file PATH", flags.password_file,
                "Read the password from this file, not from KVCTL_NEW_PASSWORD or a prompt. It has "
                "8 to 1,024 bytes.");
  command.add_flag("--no-password", flags.no_password, "The user needs a certificate instead.")
      ->excludes(file);
}

}  // namespace

void AddUserCommands(CLI::App& app, Session& session) {
  const auto run = [&session](const Status& status) {
    if (!status.ok()) session.Fail(status);
  };
  auto flags = std::make_shared<UserFlags>();
  CLI::App* const family = AddCommand(
      app, "user",
      "Manage users.\n\nThese commands need TLS and the role admin, even while authentication is "
      "off. Every user may change its own password.",
      {{"", "kvctl user list"}});
  family->require_subcommand(1);
  const auto add = [&](const char* name, const char* description, const char* example) {
    CLI::App* const command = AddCommand(*family, name, description, {{"", example}});
    AddAccountName(*command, "USER", "user", flags->name)->required(name != std::string("list"));
    return command;
  };
  CLI::App* command =
      add("add", "Create a user.", "kvctl user add alice --role monitor --no-password");
  AddOption(*command, "--role ROLE,...", flags->roles, "The user's roles.")
      ->allow_extra_args(false);
  AddNewPasswordOptions(*command, *flags);
  command->callback([=, &session] { run(AddUser(session, *flags)); });
  add("list", "List all users, or one.", "kvctl user list")->callback([=, &session] {
    run(ListUsers(session, *flags));
  });
  command = add("passwd", "Set or remove a user's password, which ends its logins.",
                "KVCTL_NEW_PASSWORD='long secret' kvctl user passwd alice");
  AddNewPasswordOptions(*command, *flags);
  command->callback([=, &session] { run(SetUserPassword(session, *flags)); });
  command = add("grant", "Give a user a role.", "kvctl user grant alice backup");
  AddAccountName(*command, "ROLE", "role", flags->role)->required();
  command->callback([=, &session] { run(SetUserRole(session, *flags, true)); });
  command = add("revoke", "Take a role from a user.", "kvctl user revoke alice backup");
  AddAccountName(*command, "ROLE", "role", flags->role)->required();
  command->callback([=, &session] { run(SetUserRole(session, *flags, false)); });
  command = add("limit", "Set a user's limits.\n\nEach holds on each node. 0 means no limit.",
                "kvctl user limit alice --requests-per-second 1000");
  AddOption(*command, "--requests-per-second N", flags->requests_per_second, "The request rate.");
  AddOption(*command, "--streams N", flags->streams, "The number of open streams.");
  AddOption(*command, "--transactions N", flags->transactions, "The number of open transactions.");
  command->add_flag("--reset", flags->reset, "Return to the nodes' defaults for the others.");
  command->callback([=, &session] { run(LimitUser(session, *flags)); });
  add("delete", "Delete a user, and end its streams.", "kvctl user delete alice")
      ->callback([=, &session] { run(DeleteUser(session, *flags)); });
}

}  // namespace flotilla::kvctl
