// Sends a change of users or roles, and reports it.
#pragma once

#include <fmt/format.h>

#include <CLI/CLI.hpp>
#include <string>
#include <type_traits>

#include "cmd/kvctl/cli/session.h"
#include "cmd/kvctl/cluster/names.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/text.h"
#include "node/auth/names.h"

namespace flotilla::kvctl {

// Returns their ids.
inline JsonArray WarnOfUnconfirmed(
    Session& session, const google::protobuf::RepeatedPtrField<v1::UnsettledNode>& nodes) {
  JsonArray unconfirmed;
  for (const v1::UnsettledNode& node : nodes) {
    session.Warn(fmt::format("node {} has not confirmed the change: {}", node.node_id(),
                             Escape(node.reason())));
    unconfirmed.Add(JsonString(std::to_string(node.node_id())));
  }
  return unconfirmed;
}

// `done` is the sentence to print.
template <class Request>
Status ChangeAccess(Session& session,
                    grpc::Status (v1::Auth::Stub::*method)(grpc::ClientContext*, const Request&,
                                                           v1::AuthChange*),
                    const std::type_identity_t<Request>& request, const std::string& done) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  ASSIGN_OR_RETURN(const v1::AuthChange change, admin->Auth(method, request));
  const JsonArray unconfirmed = WarnOfUnconfirmed(session, change.unsettled());
  Report(session, JsonObject().Raw("unconfirmed_nodes", unconfirmed.str()), done);
  return absl::OkStatus();
}

// Adds an argument that is the name of a `kind`, which is "user" or "role".
inline CLI::Option* AddAccountName(CLI::App& command, const std::string& argument, const char* kind,
                                   std::string& name) {
  return command.add_option(argument, name, fmt::format("The {}'s name.", kind))
      ->check([kind](const std::string& given) {
        return std::string(MessageOf(auth::CheckName(kind, given)));
      });
}

}  // namespace flotilla::kvctl
