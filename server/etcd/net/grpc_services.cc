#include "server/etcd/net/grpc_services.h"

#include <grpcpp/impl/codegen/proto_utils.h>
#include <grpcpp/impl/codegen/server_callback_handlers.h>

#include <algorithm>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "server/etcd/api/call_stats.h"
#include "server/etcd/api/errors.h"
#include "server/etcd/api/requests.h"
#include "server/etcd/net/consuming_encoder.h"
#include "server/incoming/request_stream.h"
#include "server/net/grpc_calls.h"
#include "server/net/pending_connections.h"

namespace flotilla::etcd {
namespace {

grpc::Status ToGrpcStatus(const Status& status) {
  return {static_cast<grpc::StatusCode>(status.code()), std::string(MessageOf(status))};
}

std::optional<std::string> MetadataValue(const grpc::CallbackServerContext& context,
                                         const char* name) {
  const auto found = context.client_metadata().find(name);
  if (found == context.client_metadata().end()) return std::nullopt;
  return std::string(found->second.data(), found->second.size());
}

Status InvalidMessage() {
  return ErrorOf(absl::StatusCode::kInternal, "flotilla: the request is not a valid message");
}

// It lives until gRPC and the front end have both finished with it.
template <class Reactor>
class GrpcCall : public Call, public Reactor {
 public:
  GrpcCall(GrpcWorld world, const grpc::CallbackServerContext* context, auto... reactor_arguments)
      : Reactor(reactor_arguments...), world_(world), context_(context) {}

  void Begin(const MethodInfo* method, std::unique_ptr<Message> request) {
    self_ = shared_from_this();
    world_.frontend->Start(
        {method, self_, std::move(request), MetadataValue(*context_, "hasleader") == "true"});
  }
  void Refuse(const Status& error) {
    self_ = shared_from_this();
    Reactor::Finish(ToGrpcStatus(error));
  }

  auth::Credentials credentials() const override {
    RemoteClient client = GrpcClientOf(*context_);
    if (!client.tls && world_.relay != nullptr)
      client = world_.relay->Find(client.address).value_or(client);
    std::optional<std::string> token = MetadataValue(*context_, "token");
    if (!token) token = MetadataValue(*context_, "authorization");
    return {std::move(client.address), client.tls, std::move(client.certificate_name),
            TokenOf(token.value_or(""))};
  }
  void OnCancel() override { Abort(CanceledError()); }
  void OnDone() override {
    const std::shared_ptr<Call> last = std::move(self_);
    const MutexLock lock(context_mutex_);
    done_ = true;
  }
  // Canceling the call would not free a response that is in a blocked write.
  void Evict() override {
    const MutexLock lock(context_mutex_);
    if (!done_) ShutDownConnectionWith(ClientAddressOf(*context_));
  }
  // Protocol Buffers merges concatenated messages.
  bool Prepend(const Message& part) override {
    EncodeToSlices(part, parts_);
    return true;
  }

 protected:
  // The encoded beginning of the next response.
  std::vector<grpc::Slice>& parts() { return parts_; }
  void MovePartsTo(grpc::ByteBuffer& bytes) {
    grpc::ByteBuffer(parts_.data(), parts_.size()).Swap(&bytes);
    parts_.clear();
    stats().sent_bytes += bytes.Length();
  }
  CallStats& stats() const { return world_.frontend->stats(); }

 private:
  const GrpcWorld world_;
  // It is valid until `done_`.
  const grpc::CallbackServerContext* const context_;
  Mutex context_mutex_;
  bool done_ ABSL_GUARDED_BY(context_mutex_) = false;
  std::shared_ptr<Call> self_;
  std::vector<grpc::Slice> parts_;
};

class UnaryGrpcCall final : public GrpcCall<grpc::ServerUnaryReactor> {
 public:
  UnaryGrpcCall(GrpcWorld world, const grpc::CallbackServerContext* context,
                grpc::ByteBuffer* response)
      : GrpcCall(world, context), response_(response) {}

  void End(const Status& status, Message* response) override {
    if (response != nullptr) {
      EncodeConsuming(*response, parts());
      MovePartsTo(*response_);
    }
    parts().clear();
    Finish(ToGrpcStatus(status));
  }
  // OnCancel() and OnDone() do not block, so gRPC need not hand them to another thread.
  bool InternalInlineable() override { return true; }

 private:
  grpc::ByteBuffer* const response_;
};

class StreamGrpcCall final : public GrpcCall<RequestStream<grpc::ByteBuffer>> {
 public:
  StreamGrpcCall(GrpcWorld world, StreamSource source, const MethodInfo* method)
      : GrpcCall(world, source.context, source, ReadKind::kSmallMessages), method_(method) {}

  void End(const Status& status, Message* /*response*/) override { Finish(ToGrpcStatus(status)); }
  void OnRequest(bool ok) override {
    if (!ok) return OnRead(nullptr);
    std::unique_ptr<Message> request(method_->request->New());
    if (!ParseRequest(*request)) return Abort(InvalidMessage());
    stats().received_bytes += request->ByteSizeLong();
    OnRead(std::move(request));
  }
  void OnWriteDone(bool ok) override {
    response_.Clear();
    ok ? OnWritten() : Abort(CanceledError());
  }

 private:
  void BeginRead() override { ReadRequest(); }
  void BeginWrite(const Message& response) override {
    Prepend(response);
    MovePartsTo(response_);
    StartWrite(&response_);
  }

  const MethodInfo* const method_;
  grpc::ByteBuffer response_;
};

grpc::ServerUnaryReactor* ServeUnary(GrpcWorld world, const MethodInfo* method,
                                     grpc::CallbackServerContext* context,
                                     const grpc::ByteBuffer* bytes, grpc::ByteBuffer* response) {
  const auto call = std::make_shared<UnaryGrpcCall>(world, context, response);
  world.frontend->stats().received_bytes += bytes->Length();
  std::unique_ptr<Message> request(method->request->New());
  // This frees the buffer, which gRPC would keep until the end of the call.
  auto* const buffer = const_cast<grpc::ByteBuffer*>(bytes);
  if (grpc::SerializationTraits<Message>::Deserialize(buffer, request.get()).ok()) {
    call->Begin(method, std::move(request));
  } else {
    call->Refuse(InvalidMessage());
  }
  return call.get();
}

std::vector<std::string> ServiceNames() {
  std::set<std::string> names;
  for (const MethodInfo& method : AllMethods()) {
    names.insert(method.grpc_path.substr(1, method.grpc_path.rfind('/') - 1));
  }
  return {names.begin(), names.end()};
}

class GenericService final : public grpc::CallbackGenericService {
 public:
  GenericService(GrpcWorld world, RequestReader* reader, StandardServices* standard)
      : world_(world), reader_(reader), standard_(standard) {}

  grpc::ServerGenericBidiReactor* CreateReactor(
      grpc::GenericCallbackServerContext* context) override {
    if (StandardServices::Serves(context->method())) return standard_->CreateReactor(context);
    const std::span<const MethodInfo> all = AllMethods();
    const auto found = std::ranges::find(all, context->method(), &MethodInfo::grpc_path);
    const MethodInfo* const method = found != all.end() && found->streams() ? &*found : nullptr;
    const auto call =
        std::make_shared<StreamGrpcCall>(world_, StreamSource{reader_, context}, method);
    if (method != nullptr) {
      call->Begin(method, nullptr);
    } else {
      call->Refuse(UnimplementedError(context->method()));
    }
    return call.get();
  }

 private:
  const GrpcWorld world_;
  RequestReader* const reader_;
  StandardServices* const standard_;
};

}  // namespace

GrpcServices::GrpcServices(GrpcWorld world, Executor& executor, const Frontend::Options& options,
                           grpc::ServerBuilder& builder)
    : reader_(executor,
              {.bytes_max = options.memory_bytes / 8,
               .message_bytes_max = options.settings.limits.message_bytes(),
               .pressure = options.memory_pressure,
               .refusal = ToGrpcStatus(ErrorOf(Failure::kTooManyRequests))},
              /*elements=*/{}, builder),
      standard_(builder, ServiceNames()),
      others_(std::make_unique<GenericService>(world, &reader_, &standard_)) {
  using Handler = grpc::internal::CallbackUnaryHandler<grpc::ByteBuffer, grpc::ByteBuffer>;
  for (const MethodInfo& method : AllMethods()) {
    if (method.streams()) continue;
    handlers_.push_back(std::make_unique<Handler>(std::bind_front(&ServeUnary, world, &method)));
    unary_.Add(method.grpc_path, {handlers_.back().get(), method.request->GetDescriptor()});
  }
  builder.RegisterService(&unary_);
  builder.RegisterCallbackGenericService(others_.get());
}

}  // namespace flotilla::etcd
