#include "server/etcd/net/json_gateway.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <functional>
#include <optional>
#include <string>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "server/etcd/net/duplex_body.h"
#include "server/etcd/net/duplex_session.h"
#include "server/etcd/net/http_call.h"
#include "server/etcd/net/json_codec.h"
#include "server/http2/bridged_stream.h"
#include "server/net/json_scanner.h"
#include "server/net/web_socket.h"

namespace flotilla::etcd {
namespace {

constexpr unsigned kGatewayIdleSeconds = 120;
// A body that is too long is discarded for this much more, because most clients read no response
// until they have sent everything.
constexpr std::size_t kDiscardedBytesMax = 32 << 20;
constexpr std::size_t kStreamBlockBytes = 32 << 10;

constexpr char kPlainTextType[] = "text/plain; charset=utf-8";

bool IsListed(const std::vector<std::string>& list, std::string_view text) {
  return std::ranges::any_of(list, [&](const std::string& one) {
    return one == "*" || absl::EqualsIgnoreCase(one, std::string(text));
  });
}

std::string_view WithoutPort(std::string_view host) {
  return host.starts_with('[') ? host.substr(1, host.find(']') - 1)
                               : host.substr(0, host.find(':'));
}

ProbePages::Query QueryOf(MHD_Connection* connection) {
  ProbePages::Query query;
  const auto add = [](void* out, MHD_ValueKind, const char* name, const char* value) {
    static_cast<ProbePages::Query*>(out)->emplace_back(name, value == nullptr ? "" : value);
    return MHD_YES;
  };
  MHD_get_connection_values(connection, MHD_GET_ARGUMENT_KIND, add, &query);
  return query;
}

// The path below /v3/, or nothing. etcd has older names for the prefix and for the lease methods.
std::string_view MethodPathOf(std::string_view path) {
  for (const std::string_view prefix : {"/v3/", "/v3beta/"}) {
    if (!path.starts_with(prefix)) continue;
    path.remove_prefix(prefix.size());
    return path.starts_with("kv/lease/") ? path.substr(path.find('/') + 1) : path;
  }
  return {};
}

}  // namespace

// One request and its response, on the thread of their connection.
class JsonGateway::Exchange {
 public:
  static MHD_Result Serve(void* gateway, MHD_Connection* connection, const char* path,
                          const char* verb, const char* version, const char* body,
                          std::size_t* body_bytes, void** state);
  static void End(void* /*gateway*/, MHD_Connection* /*connection*/, void** state,
                  MHD_RequestTerminationCode /*why*/) {
    delete static_cast<Exchange*>(std::exchange(*state, nullptr));
  }

  Exchange(JsonGateway* gateway, MHD_Connection* connection)
      : gateway_(*gateway), entry_(&gateway->exchanges_), connection_(connection) {}
  Exchange(const Exchange&) = delete;
  Exchange& operator=(const Exchange&) = delete;
  ~Exchange() {
    if (call_ != nullptr) call_->Abort(CanceledError());
  }

  MHD_Result OnHeaders(std::string_view verb, std::string_view path) {
    const MethodInfo* const method = verb == MHD_HTTP_METHOD_POST ? MethodAt(path) : nullptr;
    if (method != nullptr && RespondsEarly(*method)) return Route(verb, path);
    if (method != nullptr && IsChunked() && !FindRefusal()) early_method_ = method;
    const bool fits = std::strtoull(Header(MHD_HTTP_HEADER_CONTENT_LENGTH).c_str(), nullptr, 10) <=
                      gateway_.body_bytes_max() + kDiscardedBytesMax;
    return fits ? MHD_YES : RespondWith(MessageTooLarge());
  }
  // No response is possible in the middle of a body, so a chunked one that is too long is cut off.
  MHD_Result OnBody(std::string_view part) {
    if (duplex_ != nullptr) return duplex_->Add(part) ? MHD_YES : MHD_NO;
    body_bytes_ += part.size();
    if (body_bytes_ <= gateway_.body_bytes_max()) body_.append(part);
    if (early_method_ != nullptr) StartEarly();
    return body_bytes_ <= gateway_.body_bytes_max() + kDiscardedBytesMax ? MHD_YES : MHD_NO;
  }
  MHD_Result OnComplete(std::string_view verb, std::string_view path) {
    if (duplex_ == nullptr) return Route(verb, path);
    duplex_->Finish();
    return MHD_NO;
  }

 private:
  // What a call needs of its request and its connection.
  struct Client {
    int descriptor = -1;
    auth::Credentials credentials;
    bool requires_leader = false;
  };

  struct Refusal {
    unsigned code = 0;
    const char* text = nullptr;
  };

  // Why the port serves this client nothing.
  std::optional<Refusal> FindRefusal() const;
  const MethodInfo* MethodAt(std::string_view path) const {
    return gateway_.options_.serves_api ? FindMethod(MethodPathOf(path)) : nullptr;
  }
  MHD_Result Route(std::string_view verb, std::string_view path);
  // Whether a POST gets responses before its body is complete. That uses up the connection.
  bool RespondsEarly(const MethodInfo& method) const {
    return IsChunked() && (method.streams() ||
                           absl::EqualsIgnoreCase(Header(MHD_HTTP_HEADER_CONNECTION), "close"));
  }
  // Starts the call once the body has its request. As in etcd, the rest of the body is ignored.
  void StartEarly();
  Status StartCall(const MethodInfo& method, const std::string& body);
  bool IsChunked() const {
    return absl::EqualsIgnoreCase(Header(MHD_HTTP_HEADER_TRANSFER_ENCODING), "chunked");
  }
  Client ClientWith(std::string_view token) const {
    const RemoteClient client = gateway_.daemons_.ClientOf(connection_);
    return {DescriptorOf(connection_),
            {client.address, client.tls, client.certificate_name, TokenOf(token)},
            Header("Grpc-Metadata-Hasleader") == "true"};
  }
  std::string Header(const char* name) const { return std::string(HeaderOf(connection_, name)); }
  Status MessageTooLarge() const {
    return ErrorOf(absl::StatusCode::kResourceExhausted,
                   fmt::format("flotilla: the request is too large; the limit is {} bytes",
                               gateway_.message_bytes_max()));
  }
  // Empty unless the request comes from a web page that is allowed.
  std::string AllowedOrigin() const {
    std::string origin = Header(MHD_HTTP_HEADER_ORIGIN);
    return IsListed(gateway_.options_.origins, origin) ? origin : "";
  }
  // Any thread may call these two.
  StatusOr<HttpCall::Requests> Parse(const MethodInfo& method, const std::string& body) const;
  StatusOr<std::shared_ptr<HttpCall>> Start(const MethodInfo& method, const Client& client,
                                            HttpCall::Requests requests,
                                            std::function<void()> on_change) const;
  MHD_Result Invoke(const MethodInfo& method);
  MHD_Result ServeWebSocket(const MethodInfo& method);
  MHD_Result ServeDuplexBody(const MethodInfo& method);
  DuplexSession::Options SessionFor(const MethodInfo& method, std::string_view token,
                                    std::unique_ptr<Framing> framing) const;
  ssize_t ReadStream(char* buffer, std::size_t room);

  MHD_Result RespondWith(const Status& error) {
    return Respond(HttpCodeOf(error), ErrorToJson(error));
  }
  MHD_Result Respond(unsigned code, std::string body, const char* type = "application/json") {
    return Queue(code,
                 MHD_create_response_from_buffer(body.size(), body.data(), MHD_RESPMEM_MUST_COPY),
                 type);
  }
  std::vector<std::pair<const char*, std::string>> ResponseHeaders(const char* type) const {
    std::vector<std::pair<const char*, std::string>> headers{{MHD_HTTP_HEADER_CONTENT_TYPE, type},
                                                             {"X-Content-Type-Options", "nosniff"}};
    if (const std::string origin = AllowedOrigin(); !origin.empty()) {
      headers.emplace_back(MHD_HTTP_HEADER_ACCESS_CONTROL_ALLOW_ORIGIN, origin);
      headers.emplace_back("Access-Control-Allow-Methods", "POST, GET, OPTIONS");
      headers.emplace_back("Access-Control-Allow-Headers", "accept, content-type, authorization");
    }
    return headers;
  }
  MHD_Result Queue(unsigned code, MHD_Response* response, const char* type) {
    if (response == nullptr) return MHD_NO;
    for (const auto& [name, value] : ResponseHeaders(type))
      MHD_add_response_header(response, name, value.c_str());
    const MHD_Result queued = MHD_queue_response(connection_, code, response);
    MHD_destroy_response(response);
    return queued;
  }
  // The wait does not count as idle time.
  StatusOr<std::unique_ptr<Message>> AwaitResponse() {
    MHD_set_connection_option(connection_, MHD_CONNECTION_OPTION_TIMEOUT, 0U);
    StatusOr<std::unique_ptr<Message>> response = call_->Next();
    MHD_set_connection_option(connection_, MHD_CONNECTION_OPTION_TIMEOUT, kGatewayIdleSeconds);
    return response;
  }

  const JsonGateway& gateway_;
  const OpenCount::Entry entry_;
  MHD_Connection* const connection_;
  std::string body_;
  std::size_t body_bytes_ = 0;
  // The method of a chunked call, until the body has its request.
  const MethodInfo* early_method_ = nullptr;
  JsonScanner scanner_;
  // Null once a stream has failed.
  std::shared_ptr<HttpCall> call_;
  std::string line_;
  std::size_t line_sent_ = 0;
  std::unique_ptr<DuplexBody> duplex_;
};

std::optional<JsonGateway::Exchange::Refusal> JsonGateway::Exchange::FindRefusal() const {
  const Options& options = gateway_.options_;
  if (options.refuses) return Refusal{MHD_HTTP_BAD_REQUEST, "this port needs TLS: use https\n"};
  if (!gateway_.daemons_.ClientOf(connection_).tls && !options.hosts.empty() &&
      !IsListed(options.hosts, WithoutPort(Header(MHD_HTTP_HEADER_HOST)))) {
    return Refusal{MHD_HTTP_MISDIRECTED_REQUEST, "this host name is not in --etcd-hosts\n"};
  }
  // This port has no pages of its own, so every origin is foreign, even one that has its name. A
  // browser would send its client certificate for such a page.
  if (!Header(MHD_HTTP_HEADER_ORIGIN).empty() && AllowedOrigin().empty())
    return Refusal{MHD_HTTP_FORBIDDEN, "this web page is not in --etcd-cors\n"};
  return std::nullopt;
}

MHD_Result JsonGateway::Exchange::Route(std::string_view verb, std::string_view path) {
  const auto refuse = [this](unsigned code, const char* text) {
    return Respond(code, text, kPlainTextType);
  };
  if (const std::optional<Refusal> refusal = FindRefusal())
    return refuse(refusal->code, refusal->text);
  if (verb == MHD_HTTP_METHOD_OPTIONS && !Header(MHD_HTTP_HEADER_ORIGIN).empty())
    return Respond(MHD_HTTP_OK, "", kPlainTextType);
  const MethodInfo* const method = MethodAt(path);
  if (method == nullptr) {
    const std::string tenant =
        gateway_.frontend_->TenantOf(ClientWith(Header(MHD_HTTP_HEADER_AUTHORIZATION)).credentials);
    auto page = gateway_.probes_->Serve(path, QueryOf(connection_), tenant);
    if (!page) return refuse(MHD_HTTP_NOT_FOUND, "Not Found\n");
    return Respond(static_cast<unsigned>(page->code), std::move(page->body), page->type.c_str());
  }
  if (verb == MHD_HTTP_METHOD_GET &&
      absl::EqualsIgnoreCase(Header(MHD_HTTP_HEADER_UPGRADE), "websocket"))
    return ServeWebSocket(*method);
  if (verb != MHD_HTTP_METHOD_POST)
    return refuse(MHD_HTTP_METHOD_NOT_ALLOWED, "Method Not Allowed\n");
  if (RespondsEarly(*method)) return ServeDuplexBody(*method);
  return Invoke(*method);
}

StatusOr<HttpCall::Requests> JsonGateway::Exchange::Parse(const MethodInfo& method,
                                                          const std::string& body) const {
  if (body.size() > gateway_.body_bytes_max()) return MessageTooLarge();
  ASSIGN_OR_RETURN(HttpCall::Requests requests, ParseJsonRequests(*method.request, body));
  for (const std::unique_ptr<Message>& request : requests) {
    if (request->ByteSizeLong() > gateway_.message_bytes_max()) return MessageTooLarge();
  }
  return requests;
}

StatusOr<std::shared_ptr<HttpCall>> JsonGateway::Exchange::Start(
    const MethodInfo& method, const Client& client, HttpCall::Requests requests,
    std::function<void()> on_change) const {
  Invocation invocation{.method = &method, .require_leader = client.requires_leader};
  if (!method.streams()) {
    if (requests.size() > 1)
      return ErrorOf(absl::StatusCode::kInvalidArgument, "flotilla: this method takes one request");
    invocation.request.reset(requests.empty() ? method.request->New() : requests.front().release());
    requests.clear();
  }
  auto call = std::make_shared<HttpCall>(client.descriptor, client.credentials, std::move(requests),
                                         std::move(on_change));
  invocation.call = call;
  gateway_.frontend_->Start(std::move(invocation));
  return call;
}

// It takes over the socket, on which the daemon has nothing pending. The daemon still counts the
// connection, and shuts it down when it stops.
MHD_Result JsonGateway::Exchange::ServeWebSocket(const MethodInfo& method) {
  const std::string key = Header("Sec-WebSocket-Key");
  if (key.empty() || Header("Sec-WebSocket-Version") != "13") {
    return Respond(MHD_HTTP_BAD_REQUEST, "a WebSocket needs version 13 and a key\n",
                   kPlainTextType);
  }
  // Browsers cannot set headers, so they pass the token as a subprotocol or in a cookie.
  constexpr std::string_view kBearer = "Bearer,";
  const std::string protocols = Header("Sec-WebSocket-Protocol");
  const bool has_bearer = protocols.starts_with(kBearer);
  std::string token =
      has_bearer ? protocols.substr(kBearer.size()) : Header(MHD_HTTP_HEADER_AUTHORIZATION);
  if (const char* const cookie = MHD_lookup_connection_value(connection_, MHD_COOKIE_KIND, "token");
      cookie != nullptr && token.empty()) {
    token = cookie;
  }
  absl::StripAsciiWhitespace(&token);
  auto framing = NewWebSocketFraming(WebSocketHandshake(key, has_bearer ? "Bearer" : ""),
                                     gateway_.body_bytes_max());
  const Socket client = Socket::DuplicateOf(DescriptorOf(connection_));
  DuplexSession(&client, SessionFor(method, token, std::move(framing))).Run();
  return MHD_NO;
}

MHD_Result JsonGateway::Exchange::ServeDuplexBody(const MethodInfo& method) {
  std::string headers;
  for (const auto& [name, value] : ResponseHeaders("application/json"))
    headers += fmt::format("{}: {}\r\n", name, value);
  auto framing = NewBodyFraming(std::move(headers), Header(http2::kBridgedHeader).empty(),
                                gateway_.body_bytes_max());
  MHD_set_connection_option(connection_, MHD_CONNECTION_OPTION_TIMEOUT, 0U);
  duplex_ = DuplexBody::Start(
      Socket::DuplicateOf(DescriptorOf(connection_)),
      SessionFor(method, Header(MHD_HTTP_HEADER_AUTHORIZATION), std::move(framing)));
  return duplex_ != nullptr ? MHD_YES : MHD_NO;
}

DuplexSession::Options JsonGateway::Exchange::SessionFor(const MethodInfo& method,
                                                         std::string_view token,
                                                         std::unique_ptr<Framing> framing) const {
  return {.method = &method,
          .framing = std::move(framing),
          .idle_seconds = kGatewayIdleSeconds,
          .parse = std::bind_front(&Exchange::Parse, this, std::cref(method)),
          .start = std::bind_front(&Exchange::Start, this, std::cref(method), ClientWith(token))};
}

void JsonGateway::Exchange::StartEarly() {
  const std::optional<std::size_t> end = scanner_.FindEnd(body_);
  // Invoke() meets the same error again, and can respond with it.
  if (end) StartCall(*std::exchange(early_method_, nullptr), body_.substr(0, *end)).IgnoreError();
}

Status JsonGateway::Exchange::StartCall(const MethodInfo& method, const std::string& body) {
  ASSIGN_OR_RETURN(HttpCall::Requests requests, Parse(method, body));
  ASSIGN_OR_RETURN(call_, Start(method, ClientWith(Header(MHD_HTTP_HEADER_AUTHORIZATION)),
                                std::move(requests), nullptr));
  return absl::OkStatus();
}

MHD_Result JsonGateway::Exchange::Invoke(const MethodInfo& method) {
  if (call_ == nullptr) {
    if (body_bytes_ > gateway_.body_bytes_max()) return RespondWith(MessageTooLarge());
    if (const Status started = StartCall(method, body_); !started.ok()) return RespondWith(started);
  }
  std::string().swap(body_);

  const StatusOr<std::unique_ptr<Message>> first = AwaitResponse();
  if (!method.streams())
    return first.ok() ? Respond(MHD_HTTP_OK, ToJson(**first)) : RespondWith(first.status());
  if (!first.ok()) return Respond(HttpCodeOf(first.status()), ErrorLine(first.status()));
  if (*first != nullptr) line_ = ResultLine(**first);
  const auto read = [](void* self, std::uint64_t /*position*/, char* buffer, std::size_t room) {
    return static_cast<Exchange*>(self)->ReadStream(buffer, room);
  };
  return Queue(
      MHD_HTTP_OK,
      MHD_create_response_from_callback(MHD_SIZE_UNKNOWN, kStreamBlockBytes, read, this, nullptr),
      "application/json");
}

ssize_t JsonGateway::Exchange::ReadStream(char* buffer, std::size_t room) {
  if (line_sent_ == line_.size()) {
    if (call_ == nullptr) return MHD_CONTENT_READER_END_OF_STREAM;
    const StatusOr<std::unique_ptr<Message>> next = AwaitResponse();
    if (next.ok() && *next == nullptr) return MHD_CONTENT_READER_END_OF_STREAM;
    if (!next.ok()) call_ = nullptr;
    line_ = next.ok() ? ResultLine(**next) : ErrorLine(next.status());
    line_sent_ = 0;
  }
  const std::size_t copied = line_.copy(buffer, room, line_sent_);
  line_sent_ += copied;
  return static_cast<ssize_t>(copied);
}

MHD_Result JsonGateway::Exchange::Serve(void* gateway, MHD_Connection* connection, const char* path,
                                        const char* verb, const char* /*version*/, const char* body,
                                        std::size_t* body_bytes, void** state) {
  auto* exchange = static_cast<Exchange*>(*state);
  if (exchange == nullptr) {
    *state = exchange = new Exchange(static_cast<JsonGateway*>(gateway), connection);
    return exchange->OnHeaders(verb, path);
  }
  if (*body_bytes > 0) return exchange->OnBody({body, std::exchange(*body_bytes, 0)});
  return exchange->OnComplete(verb, path);
}

bool JsonGateway::IsDuplex(std::string_view target) {
  const MethodInfo* const method = FindMethod(MethodPathOf(target.substr(0, target.find('?'))));
  return method != nullptr && method->streams();
}

JsonGateway::JsonGateway(Options options, Frontend* frontend, ProbePages* probes)
    : options_(std::move(options)),
      frontend_(frontend),
      probes_(probes),
      daemons_({.serve = Exchange::Serve,
                .completed = Exchange::End,
                .argument = this,
                .connections_max = kGatewayConnectionsMax,
                .idle_seconds = kGatewayIdleSeconds}) {}

}  // namespace flotilla::etcd
