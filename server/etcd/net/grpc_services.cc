#include "server/etcd/net/grpc_services.h"

#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "server/etcd/api/call_stats.h"
#include "server/etcd/api/errors.h"
#include "server/etcd/net/consuming_encoder.h"

namespace flotilla::etcd {
namespace {

constexpr int kStandardCallsMax = 10'000;
constexpr std::size_t kStandardPathBytesMax = 256;

class ApiCall final : public Call, public http2::GrpcHandler {
 public:
  ApiCall(Frontend* frontend, const MethodInfo* method, const http2::Fields& metadata,
          http2::GrpcCall call)
      : frontend_(frontend),
        method_(method),
        call_(std::move(call)),
        token_(TokenOf(http2::FindField(metadata, "token")
                           .value_or(http2::FindField(metadata, "authorization").value_or("")))),
        requires_leader_(http2::FindField(metadata, "hasleader") == "true") {}

 private:
  bool is_unary() const override { return !method_->streams(); }
  void OnOpen() override { Start(nullptr); }
  void OnMessage(std::optional<std::string> bytes) override {
    if (!bytes) return OnRead(nullptr);
    frontend_->stats().received_bytes += bytes->size();
    std::unique_ptr<Message> request(method_->request->New());
    if (request->ParseFromString(*bytes))
      return is_unary() ? Start(std::move(request)) : OnRead(std::move(request));
    const Status invalid =
        ErrorOf(absl::StatusCode::kInternal, "flotilla: the request is not a valid message");
    is_unary() ? call_.Finish(invalid) : Abort(invalid);
  }
  void OnWritten() override { Call::OnWritten(); }
  void OnCancel() override { Abort(CanceledError()); }

  auth::Credentials credentials() const override {
    const RemoteClient& client = call_.client();
    return {client.address, client.tls, client.certificate_name, token_};
  }
  // Clients would take a reset of the stream alone for a fatal error.
  void Evict() override { call_.Disconnect(); }
  // Protocol Buffers merges concatenated messages.
  bool Prepend(const Message& part) override {
    AppendEncoded(part, parts_);
    return true;
  }
  void End(const Status& status, Message* response) override {
    if (response == nullptr) {
      parts_.Clear();
      return call_.Finish(status);
    }
    EncodeConsuming(*response, parts_);
    call_.Finish(status, TakeParts());
  }
  void BeginRead() override { call_.Read(); }
  void BeginWrite(const Message& response) override {
    Prepend(response);
    call_.Write(TakeParts());
  }

  void Start(std::unique_ptr<Message> request) {
    frontend_->Start({method_, shared_from_this(), std::move(request), requires_leader_});
  }
  absl::Cord TakeParts() {
    frontend_->stats().sent_bytes += parts_.size();
    return std::exchange(parts_, {});
  }

  Frontend* const frontend_;
  const MethodInfo* const method_;
  const http2::GrpcCall call_;
  const std::optional<std::string> token_;
  const bool requires_leader_;
  // The encoded beginning of the next response.
  absl::Cord parts_;
};

// Health and reflection: each request has one response.
class StandardCall final : public http2::GrpcHandler,
                           public std::enable_shared_from_this<StandardCall> {
 public:
  StandardCall(StandardServer* server, std::shared_ptr<std::atomic<int>> open_calls,
               std::string_view path, http2::GrpcCall call)
      : server_(server), open_calls_(std::move(open_calls)), path_(path), call_(std::move(call)) {
    ++*open_calls_;
  }
  ~StandardCall() override { --*open_calls_; }
  StandardCall(const StandardCall&) = delete;
  StandardCall& operator=(const StandardCall&) = delete;

 private:
  // The health of this port never changes, so a watch gets one response and then stays open.
  bool is_watch() const { return path_ == StandardServer::kHealthWatchPath; }

  bool is_unary() const override { return false; }
  void OnOpen() override { call_.Read(); }
  void OnMessage(std::optional<std::string> bytes) override {
    if (!bytes) return call_.Finish(absl::OkStatus());
    server_->Call(is_watch() ? StandardServer::kHealthCheckPath : path_, *bytes,
                  std::bind_front(&StandardCall::Respond, shared_from_this()));
  }
  void Respond(const StatusOr<std::string>& response) const {
    constexpr char kServiceUnknown[] = "\x08\x03";
    if (response.ok()) return call_.Write(absl::Cord(*response));
    if (is_watch() && absl::IsNotFound(response.status()))
      return call_.Write(absl::Cord(kServiceUnknown));
    call_.Finish(response.status());
  }
  void OnWritten() override {
    if (!is_watch()) call_.Read();
  }
  void OnCancel() override {}

  StandardServer* const server_;
  const std::shared_ptr<std::atomic<int>> open_calls_;
  const std::string path_;
  const http2::GrpcCall call_;
};

class RefusedCall final : public http2::GrpcHandler {
 public:
  RefusedCall(Status error, http2::GrpcCall call)
      : error_(std::move(error)), call_(std::move(call)) {}

 private:
  bool is_unary() const override { return false; }
  void OnOpen() override { call_.Finish(error_); }
  void OnMessage(std::optional<std::string> /*bytes*/) override {}
  void OnCancel() override {}

  const Status error_;
  const http2::GrpcCall call_;
};

std::vector<std::string> ServiceNames() {
  std::set<std::string> names;
  for (const MethodInfo& method : AllMethods()) {
    names.insert(method.grpc_path.substr(1, method.grpc_path.rfind('/') - 1));
  }
  return {names.begin(), names.end()};
}

}  // namespace

GrpcServices::GrpcServices(Frontend* frontend) : frontend_(frontend), standard_(ServiceNames()) {
  for (const MethodInfo& method : AllMethods()) by_path_[method.grpc_path] = &method;
}

std::shared_ptr<http2::GrpcHandler> GrpcServices::Open(std::string_view path,
                                                       const http2::Fields& metadata,
                                                       http2::GrpcCall call) {
  if (const auto found = by_path_.find(path); found != by_path_.end())
    return std::make_shared<ApiCall>(frontend_, found->second, metadata, std::move(call));
  if (!StandardServer::Serves(path) || path.size() > kStandardPathBytesMax)
    return std::make_shared<RefusedCall>(UnimplementedError(path), std::move(call));
  if (*standard_calls_ >= kStandardCallsMax)
    return std::make_shared<RefusedCall>(ErrorOf(Failure::kTooManyRequests), std::move(call));
  return std::make_shared<StandardCall>(&standard_, standard_calls_, path, std::move(call));
}

}  // namespace flotilla::etcd
