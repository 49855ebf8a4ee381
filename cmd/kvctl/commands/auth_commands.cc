// auth enable|disable|status|token.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <memory>
#include <string>

#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cluster/access_change.h"

namespace flotilla::kvctl {
namespace {

// Over plaintext, any client can impersonate a node and so bypass authentication.
Status CheckAllNodesRequireTls(Session& session) {
  ASSIGN_OR_RETURN(const Duration timeout, session.Timeout());
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  RETURN_IF_ERROR(admin->Auth(&v1::Auth::Stub::ListRoles, {}).status());
  ASSIGN_OR_RETURN(const v1::ListNodesResponse members, admin->ListNodes());
  for (const v1::MemberStatus& node : members.nodes()) {
    const StatusOr<v1::AuthStatus> status =
        admin->With({node.address()}, timeout).Auth(&v1::Auth::Stub::GetAuthStatus, {});
    if (!status.ok()) {
      return Annotate(
          status.status(),
          fmt::format("start node {}, or pass --force to skip the check of its configuration",
                      node.node_id()));
    }
    if (status->tls_required()) continue;
    return Error(Reason::kBadRequest,
                 fmt::format("node {} accepts plaintext, so a client could impersonate a node: "
                             "restart it with --tls-mode require first",
                             node.node_id()));
  }
  return absl::OkStatus();
}

Status SetAuthEnabled(Session& session, bool enabled, bool force) {
  if (enabled && !force) RETURN_IF_ERROR(CheckAllNodesRequireTls(session));
  v1::SetAuthEnabledRequest request;
  request.set_enabled(enabled);
  return ChangeAccess(session, &v1::Auth::Stub::SetAuthEnabled, request,
                      enabled ? "authentication is on" : "authentication is off");
}

Status ShowAuthStatus(Session& session) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  ASSIGN_OR_RETURN(const v1::AuthStatus status, admin->Auth(&v1::Auth::Stub::GetAuthStatus, {}));
  if (!status.has_user() && !session.flags.user.empty()) {
    session.Warn(fmt::format("there is no user {}", Escape(session.flags.user)));
  }
  JsonArray roles;
  for (const std::string& role : status.user().roles()) roles.Add(JsonString(role));
  Report(session,
         JsonObject()
             .Bool("enabled", status.enabled())
             .Text("user", status.user().name())
             .Raw("roles", roles.str()),
         fmt::format("authentication\t{}\nuser\t{}\nroles\t{}", status.enabled() ? "on" : "off",
                     status.has_user() ? status.user().name() : "(none)",
                     fmt::join(status.user().roles(), ",")));
  return absl::OkStatus();
}

Status PrintAuthToken(Session& session) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  if (!admin->login())
    return Error(Reason::kBadRequest,
                 "a token needs --user with a password, from --password-file or KVCTL_PASSWORD if "
                 "the user has a certificate");
  ASSIGN_OR_RETURN(const std::string token,
                   admin->login()->Token(admin->endpoints().front(), admin->tls().get()));
  Report(session, JsonObject().Text("token", token), token);
  return absl::OkStatus();
}

}  // namespace

void AddAuthCommands(CLI::App& app, Session& session) {
  const auto run = [&session](const Status& status) {
    if (!status.ok()) session.Fail(status);
  };
  auto force = std::make_shared<bool>(false);
  CLI::App* const family =
      AddCommand(app, "auth", "Turn authentication on or off, and see who you are.",
                 {{"", "kvctl auth status"}});
  family->require_subcommand(1);
  CLI::App* command = AddCommand(
      *family, "enable",
      "Require credentials from every client.\n\nAll nodes must require TLS, and you must be root "
      "or have the role admin. Create users and give clients their credentials first.",
      {{"", "kvctl auth enable"}});
  command->add_flag("--force", *force, "Do not check the other nodes.");
  command->callback([=, &session] { run(SetAuthEnabled(session, true, *force)); });
  AddCommand(*family, "disable", "Allow every client everything again. Users and roles stay.",
             {{"", "kvctl auth disable"}})
      ->callback([=, &session] { run(SetAuthEnabled(session, false, false)); });
  AddCommand(*family, "status", "Show whether authentication is on, and your user and roles.",
             {{"", "kvctl auth status"}})
      ->callback([=, &session] { run(ShowAuthStatus(session)); });
  AddCommand(*family, "token", "Log in, and print a token for other gRPC or HTTP clients.",
             {{"",
               "KVCTL_NEW_PASSWORD='long secret' kvctl user add bot\n"
               "KVCTL_PASSWORD='long secret' kvctl auth token --user bot"}})
      ->callback([=, &session] { run(PrintAuthToken(session)); });
}

}  // namespace flotilla::kvctl
