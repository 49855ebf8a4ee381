#include "server/console/console.h"

#include <fmt/format.h>
#include <google/protobuf/util/json_util.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "absl/strings/escaping.h"
#include "base/text_input.h"
#include "server/auth/http_access.h"
#include "server/console/assets.h"
#include "server/console/key_browser.h"
#include "server/console/requests.h"

namespace flotilla::console {
namespace {

constexpr std::string_view kApiPaths[] = {"/api/login", "/api/session", "/api/cluster", "/api/keys",
                                          "/api/history"};

constexpr char kContentPolicy[] =
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; "
    "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

HttpServer::Page PageOf(int code, std::string_view type, std::string body) {
  return {.code = code,
          .type = std::string(type),
          .body = std::move(body),
          .headers = {{"Content-Security-Policy", kContentPolicy},
                      {"X-Content-Type-Options", "nosniff"},
                      {"Cache-Control", "no-store"},
                      {"Referrer-Policy", "no-referrer"}}};
}

std::string Dump(const nlohmann::json& json) {
  return json.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

HttpServer::Page ErrorPage(const Status& error) {
  HttpServer::Page page =
      PageOf(HttpServer::CodeOf(error), "application/json",
             Dump({{"error", MessageOf(error)}, {"reason", InfoOf(ReasonOf(error)).name}}));
  // The scheme Basic would open the browser's own dialog.
  if (absl::IsUnauthenticated(error)) page.headers.emplace_back("WWW-Authenticate", "Bearer");
  return page;
}

// A site can point its own name at 127.0.0.1, and so read a loopback port through a visitor's
// browser. It cannot make the browser name one of these hosts.
bool IsLiteralHost(std::string_view host) {
  const std::string name = ToLowerAscii(host.substr(0, host.find(':')));
  return name == "localhost" || name.starts_with('[') ||
         name.find_first_not_of("0123456789.") == std::string::npos;
}

}  // namespace

std::optional<HttpServer::Page> Console::Serve(const HttpServer::Request& request) const {
  const std::span<const Asset> assets = Assets();
  const auto asset = std::ranges::find(assets, request.path, &Asset::path);
  const auto* const action = std::ranges::find(kApiPaths, request.path);
  if (assets.empty() || (asset == assets.end() && action == std::end(kApiPaths)))
    return std::nullopt;
  const std::string_view allowed = request.path == "/api/login" ? "POST" : "GET";
  if ((request.method == "HEAD" ? "GET" : request.method) != allowed) {
    return HttpServer::Page{.code = 405,
                            .body = fmt::format("method not allowed; use {}\n", allowed)};
  }
  if (asset != assets.end()) {
    HttpServer::Page page =
        PageOf(200, asset->content_type,
               std::string(request.accepts_gzip ? asset->gzipped : asset->content));
    if (request.accepts_gzip) page.headers.emplace_back("Content-Encoding", "gzip");
    return page;
  }
  StatusOr<std::string> body = Call(*action, request);
  return body.ok() ? PageOf(200, "application/json", *std::move(body)) : ErrorPage(body.status());
}

StatusOr<std::string> Console::Call(std::string_view action,
                                    const HttpServer::Request& request) const {
  if (options_.loopback && !request.client.tls && !IsLiteralHost(request.host)) {
    return Error(Reason::kPermissionDenied,
                 "this console listens on loopback: open it as localhost or by its IP address, and "
                 "make a proxy send that as the Host header");
  }
  auth::Credentials credentials = world_.credentials_of(request);
  const bool logs_in = action == "/api/login";
  if (logs_in) {
    const std::optional<auth::Authorization> given =
        auth::ParseAuthorization(request.authorization);
    if (!request.client.tls || !given || given->token)
      return Error(Reason::kBadRequest, "a login needs TLS, a user and a password");
  }
  if (logs_in || world_.access->enforced())
    RETURN_IF_ERROR(
        auth::AddHttpToken(*world_.passwords, request.authorization, action, credentials));
  if (logs_in) return Dump({{"token", credentials.token.value_or("")}});

  const std::shared_ptr<auth::Caller> caller =
      world_.access->Identify(std::move(credentials), action);
  const auth::Permit permit = caller->permit();
  RETURN_IF_ERROR(permit.CountRequest());
  if (!permit.rights().tenant().empty())
    return permit.Deny("use the console: a tenant's users have only the etcd API");
  if (action == "/api/session") return DescribeSession(caller->identity().user, permit);
  if (action == "/api/cluster") return Diagnose(request, permit);
  const KeyBrowser browser(world_.node, permit, ShowsValues(permit),
                           world_.clock->Now() + options_.timeout);
  return action == "/api/keys" ? browser.Keys(request) : browser.History(request);
}

StatusOr<std::string> Console::Diagnose(const HttpServer::Request& request,
                                        const auth::Permit& permit) const {
  if (!permit.rights().monitor())
    return permit.Deny("see the cluster's state, which needs the role monitor");
  ASSIGN_OR_RETURN(const std::uint64_t history, NumberArgument(request, "history"));
  ASSIGN_OR_RETURN(const std::uint64_t shards, NumberArgument(request, "shards"));
  v1::DiagnoseRequest wanted;
  wanted.set_history_seconds(
      static_cast<std::uint32_t>(std::min<std::uint64_t>(history, INT32_MAX)));
  wanted.set_with_shards(shards != 0);
  const auto diagnose = [&](auto done) {
    world_.collector->Diagnose(wanted, permit, std::move(done));
  };
  ASSIGN_OR_RETURN(const v1::DiagnoseResponse response, WaitFor<v1::DiagnoseResponse>(diagnose));
  google::protobuf::util::JsonPrintOptions format;
  format.preserve_proto_field_names = true;
  std::string json;
  const auto printed = google::protobuf::util::MessageToJsonString(response, &json, format);
  if (!printed.ok()) return Error(Reason::kInternal, printed.ToString());
  return json;
}

std::string Console::DescribeSession(const std::string& user, const auth::Permit& permit) const {
  nlohmann::json keyspaces = nlohmann::json::array();
  const std::shared_ptr<const DirectoryImage> image = world_.node->DirectoryView();
  for (const auto& [id, keyspace] : image->keyspaces()) {
    const std::optional<auth::KeyRange> readable =
        permit.rights().Keys(keyspace.name, auth::Permission::kRead).Narrow("", "");
    if (!readable || !IsBrowsable(keyspace)) continue;
    keyspaces.push_back({{"name", keyspace.name}, {"start", absl::Base64Escape(readable->start)}});
  }
  return Dump({{"authentication", permit.enforced()},
               {"user", permit.enforced() ? user : ""},
               {"monitor", permit.rights().monitor()},
               {"values", ShowsValues(permit)},
               {"keyspaces", std::move(keyspaces)}});
}

}  // namespace flotilla::console
