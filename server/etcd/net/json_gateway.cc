#include "server/etcd/net/json_gateway.h"

#include <fmt/format.h>

#include <cstdlib>
#include <string>

#include "server/etcd/api/identity.h"
#include "server/etcd/api/requests.h"
#include "server/etcd/net/http_call.h"
#include "server/etcd/net/json_codec.h"

namespace flotilla::etcd {
namespace {

constexpr unsigned kGatewayConnectionsMax = 1024;
constexpr unsigned kGatewayIdleSeconds = 120;
// It leaves room for base64.
constexpr std::size_t kBodyBytesMax = 2 * kMessageBytesMax;
// A longer body is discarded up to this length, because most clients read no response until they
// have sent everything.
constexpr std::size_t kDiscardedBytesMax = 32 << 20;
constexpr std::size_t kStreamBlockBytes = 32 << 10;

Status MessageTooLarge() {
  return ErrorOf(
      absl::StatusCode::kResourceExhausted,
      fmt::format("flotilla: the request is too large; the limit is {} bytes", kMessageBytesMax));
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

// One request and its response, on the thread of their connection.
class Exchange {
 public:
  Exchange(const JsonGateway::World* world, MHD_Connection* connection)
      : world_(world), connection_(connection) {}
  Exchange(const Exchange&) = delete;
  Exchange& operator=(const Exchange&) = delete;
  ~Exchange() {
    if (call_ != nullptr) call_->Abort(CanceledError());
  }

  MHD_Result OnHeaders() {
    const bool fits = std::strtoull(Header(MHD_HTTP_HEADER_CONTENT_LENGTH).c_str(), nullptr, 10) <=
                      kDiscardedBytesMax;
    return fits ? MHD_YES : RespondWith(MessageTooLarge());
  }
  // No response is possible in the middle of a body, so a chunked one that is too long is cut off.
  MHD_Result OnBody(std::string_view part) {
    body_bytes_ += part.size();
    if (body_bytes_ <= kBodyBytesMax) body_.append(part);
    return body_bytes_ <= kDiscardedBytesMax ? MHD_YES : MHD_NO;
  }
  MHD_Result OnComplete(std::string_view verb, std::string_view path);

 private:
  std::string Header(const char* name) const {
    const char* const value = MHD_lookup_connection_value(connection_, MHD_HEADER_KIND, name);
    return value == nullptr ? "" : value;
  }
  MHD_Result Invoke(const MethodInfo& method, const HttpServer::Request& client);
  ssize_t ReadStream(char* buffer, std::size_t room);

  MHD_Result RespondWith(const Status& error) {
    return Respond(HttpCodeOf(error), ErrorToJson(error));
  }
  MHD_Result Respond(unsigned code, std::string body, const char* type = "application/json") {
    return Queue(code,
                 MHD_create_response_from_buffer(body.size(), body.data(), MHD_RESPMEM_MUST_COPY),
                 type);
  }
  MHD_Result Queue(unsigned code, MHD_Response* response, const char* type) {
    if (response == nullptr) return MHD_NO;
    MHD_add_response_header(response, MHD_HTTP_HEADER_CONTENT_TYPE, type);
    MHD_add_response_header(response, "X-Content-Type-Options", "nosniff");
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

  const JsonGateway::World* const world_;
  MHD_Connection* const connection_;
  std::string body_;
  std::size_t body_bytes_ = 0;
  // Null once a stream has failed.
  std::shared_ptr<HttpCall> call_;
  std::string line_;
  std::size_t line_sent_ = 0;
};

MHD_Result Exchange::OnComplete(std::string_view verb, std::string_view path) {
  constexpr char kText[] = "text/plain; charset=utf-8";
  const HttpServer::Request client = RequestOf(connection_, {});
  if (world_->requires_tls && !client.tls) {
    return Respond(MHD_HTTP_BAD_REQUEST, "this port needs TLS: use https\n", kText);
  }
  if (path == "/version") {
    return Respond(MHD_HTTP_OK, fmt::format(R"({{"etcdserver":"{}","etcdcluster":"{}"}})",
                                            kServerVersion, kClusterVersion));
  }
  if (path == "/livez") return Respond(MHD_HTTP_OK, "ok\n", kText);
  // A full node stays ready, because it serves the deletions that make room.
  if (path == "/health" && world_->disk_is_full()) {
    return Respond(MHD_HTTP_SERVICE_UNAVAILABLE, R"({"health":"false","reason":"ALARM NOSPACE"})");
  }
  if (path == "/health" || path == "/readyz") {
    const char* const local =
        MHD_lookup_connection_value(connection_, MHD_GET_ARGUMENT_KIND, "serializable");
    const bool serializable =
        path == "/health" && local != nullptr && std::string_view(local) == "true";
    const bool healthy = serializable || world_->healthy();
    const unsigned code = healthy ? MHD_HTTP_OK : MHD_HTTP_SERVICE_UNAVAILABLE;
    if (path == "/readyz") return Respond(code, healthy ? "ok\n" : "not ready\n", kText);
    return Respond(code, fmt::format(R"({{"health":"{}"}})", healthy));
  }
  if (const MethodInfo* const method = FindMethod(MethodPathOf(path))) {
    if (verb == MHD_HTTP_METHOD_POST) return Invoke(*method, client);
    return Respond(MHD_HTTP_METHOD_NOT_ALLOWED, "Method Not Allowed\n", kText);
  }
  if (HasReplacement(path)) return RespondWith(UnimplementedError(path));
  return Respond(
      MHD_HTTP_NOT_FOUND,
      path == "/metrics" ? "the metrics are at the node's --http-listen address\n" : "Not Found\n",
      kText);
}

MHD_Result Exchange::Invoke(const MethodInfo& method, const HttpServer::Request& client) {
  if (body_bytes_ > kBodyBytesMax) return RespondWith(MessageTooLarge());
  auto requests = ParseJsonRequests(*method.request, std::exchange(body_, {}));
  if (!requests.ok()) return RespondWith(requests.status());
  for (const std::unique_ptr<Message>& request : *requests) {
    if (request->ByteSizeLong() > kMessageBytesMax) return RespondWith(MessageTooLarge());
  }
  Invocation invocation{.method = &method,
                        .require_leader = Header("Grpc-Metadata-Hasleader") == "true"};
  if (!method.streams()) {
    if (requests->size() > 1)
      return RespondWith(
          ErrorOf(absl::StatusCode::kInvalidArgument, "flotilla: this method takes one request"));
    invocation.request.reset(requests->empty() ? method.request->New()
                                               : requests->front().release());
  }
  auth::Credentials credentials{
      .address = client.address, .tls = client.tls, .token = TokenOf(client.authorization)};
  if (client.tls) credentials.common_name = world_->tls->CommonNameOfClient(client.chain);
  invocation.call = call_ = std::make_shared<HttpCall>(
      DescriptorOf(connection_), std::move(credentials), *std::move(requests));
  world_->frontend->Start(std::move(invocation));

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

ssize_t Exchange::ReadStream(char* buffer, std::size_t room) {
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

MHD_Result ServeExchange(void* world, MHD_Connection* connection, const char* path,
                         const char* verb, const char* /*version*/, const char* body,
                         std::size_t* body_bytes, void** state) {
  auto* exchange = static_cast<Exchange*>(*state);
  if (exchange == nullptr) {
    *state = exchange = new Exchange(static_cast<const JsonGateway::World*>(world), connection);
    return exchange->OnHeaders();
  }
  if (*body_bytes > 0) return exchange->OnBody({body, std::exchange(*body_bytes, 0)});
  return exchange->OnComplete(verb, path);
}

void EndExchange(void* /*unused*/, MHD_Connection* /*connection*/, void** state,
                 MHD_RequestTerminationCode /*why*/) {
  delete static_cast<Exchange*>(std::exchange(*state, nullptr));
}

}  // namespace

JsonGateway::JsonGateway(World world)
    : world_(std::move(world)),
      daemons_({.serve = ServeExchange,
                .completed = EndExchange,
                .connections_max = kGatewayConnectionsMax,
                .idle_seconds = kGatewayIdleSeconds}) {}

}  // namespace flotilla::etcd
