#include "server/etcd/net/grpc_services.h"

#include <grpcpp/impl/codegen/proto_utils.h>
#include <grpcpp/impl/codegen/server_callback_handlers.h>

#include <algorithm>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "server/etcd/api/errors.h"
#include "server/etcd/api/requests.h"
#include "server/etcd/net/decompress.h"
#include "server/net/grpc_calls.h"
#include "server/net/pending_connections.h"

namespace flotilla::etcd {
namespace {

using Serialization = grpc::SerializationTraits<Message>;

// A unary request that expands to more is decompressed on a separate thread.
constexpr std::size_t kInlineExpansionBytesMax = 32 << 10;

grpc::Status ToGrpcStatus(const Status& status) {
  return {static_cast<grpc::StatusCode>(status.code()), std::string(MessageOf(status))};
}

std::optional<std::string> MetadataValue(const grpc::CallbackServerContext& context,
                                         const char* name) {
  const auto found = context.client_metadata().find(name);
  if (found == context.client_metadata().end()) return std::nullopt;
  return std::string(found->second.data(), found->second.size());
}

// Frees the bytes, unless they cannot be decompressed.
StatusOr<std::unique_ptr<Message>> ParseRequest(const MethodInfo& method, grpc::ByteBuffer& bytes,
                                                std::size_t expanded_bytes_max) {
  RETURN_IF_ERROR(DecompressRequest(bytes, expanded_bytes_max));
  std::unique_ptr<Message> request(method.request->New());
  if (Serialization::Deserialize(&bytes, request.get()).ok()) return request;
  return ErrorOf(absl::StatusCode::kInternal, "flotilla: the request is not a valid message");
}

void Serialize(const Message& message, grpc::ByteBuffer& bytes) {
  bool owned = false;
  bytes.Clear();
  Serialization::Serialize(message, &bytes, &owned);
}

// It lives until gRPC and the front end have both finished with it.
template <class Reactor>
class GrpcCall : public Call, public Reactor {
 public:
  explicit GrpcCall(const grpc::CallbackServerContext* context) : context_(context) {}

  void Begin(Frontend& frontend, const MethodInfo* method, std::unique_ptr<Message> request) {
    self_ = shared_from_this();
    frontend.Start(
        {method, self_, std::move(request), MetadataValue(*context_, "hasleader") == "true"});
  }
  void Refuse(const Status& error) {
    self_ = shared_from_this();
    Reactor::Finish(ToGrpcStatus(error));
  }

  auth::Credentials credentials() const override {
    GrpcClient client = GrpcClientOf(*context_);
    std::optional<std::string> token = MetadataValue(*context_, "token");
    if (!token) token = MetadataValue(*context_, "authorization");
    return {std::move(client.address), client.tls, std::move(client.common_name),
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
    if (!done_) ShutDownConnectionWith(GrpcClientOf(*context_).address);
  }

 private:
  // It is valid until `done_`.
  const grpc::CallbackServerContext* const context_;
  Mutex context_mutex_;
  bool done_ ABSL_GUARDED_BY(context_mutex_) = false;
  std::shared_ptr<Call> self_;
};

class UnaryGrpcCall final : public GrpcCall<grpc::ServerUnaryReactor> {
 public:
  UnaryGrpcCall(const grpc::CallbackServerContext* context, grpc::ByteBuffer* response)
      : GrpcCall(context), response_(response) {}

  // Protocol Buffers merges concatenated messages.
  bool Prepend(const Message& part) override {
    grpc_slice bytes = grpc_slice_malloc(part.ByteSizeLong());
    part.SerializeWithCachedSizesToArray(GRPC_SLICE_START_PTR(bytes));
    parts_.emplace_back(bytes, grpc::Slice::STEAL_REF);
    return true;
  }
  void End(const Status& status, const Message* response) override {
    if (response != nullptr) {
      Prepend(*response);
      grpc::ByteBuffer(parts_.data(), parts_.size()).Swap(response_);
    }
    parts_.clear();
    Finish(ToGrpcStatus(status));
  }
  // OnCancel() and OnDone() do not block, so gRPC need not hand them to another thread.
  bool InternalInlineable() override { return true; }

 private:
  grpc::ByteBuffer* const response_;
  std::vector<grpc::Slice> parts_;
};

class StreamGrpcCall final : public GrpcCall<grpc::ServerGenericBidiReactor> {
 public:
  StreamGrpcCall(const grpc::CallbackServerContext* context, const MethodInfo* method)
      : GrpcCall(context), method_(method) {}

  void End(const Status& status, const Message* /*response*/) override {
    Finish(ToGrpcStatus(status));
  }
  void OnReadDone(bool ok) override {
    if (!ok) return OnRead(nullptr);
    auto request = ParseRequest(*method_, request_, kMessageBytesMax);
    request.ok() ? OnRead(*std::move(request)) : Abort(request.status());
  }
  void OnWriteDone(bool ok) override {
    response_.Clear();
    ok ? OnWritten() : Abort(CanceledError());
  }

 private:
  void BeginRead() override { StartRead(&request_); }
  void BeginWrite(const Message& response) override {
    Serialize(response, response_);
    StartWrite(&response_);
  }

  const MethodInfo* const method_;
  grpc::ByteBuffer request_;
  grpc::ByteBuffer response_;
};

// It registers its methods as generated code does.
class UnaryService final : public grpc::Service {
 public:
  UnaryService(Frontend* frontend, Strand* inflater, ArrivingRequests& arriving) {
    using Handler = grpc::internal::CallbackUnaryHandler<grpc::ByteBuffer, grpc::ByteBuffer>;
    int index = 0;
    for (const MethodInfo& method : AllMethods()) {
      if (method.streams()) continue;
      std::unique_ptr<grpc::internal::MethodHandler> handler =
          std::make_unique<Handler>(std::bind_front(&Serve, frontend, inflater, &method));
      auto type = grpc::internal::RpcMethod::NORMAL_RPC;
      if (method.request == &pb::PutRequest::default_instance() ||
          method.request == &pb::TxnRequest::default_instance()) {
        type = grpc::internal::RpcMethod::CLIENT_STREAMING;
        handler = arriving.Wrap(std::move(handler));
      }
      AddMethod(new grpc::internal::RpcServiceMethod(method.grpc_path.c_str(), type, nullptr));
      MarkMethodRawCallback(index++, handler.release());
    }
  }

 private:
  static grpc::ServerUnaryReactor* Serve(Frontend* frontend, Strand* inflater,
                                         const MethodInfo* method,
                                         grpc::CallbackServerContext* context,
                                         const grpc::ByteBuffer* bytes,
                                         grpc::ByteBuffer* response) {
    const auto call = std::make_shared<UnaryGrpcCall>(context, response);
    // gRPC would keep its buffer until the end of the call, but never reads it again.
    auto* const buffer = const_cast<grpc::ByteBuffer*>(bytes);
    const auto begin = [=](StatusOr<std::unique_ptr<Message>> request) {
      request.ok() ? call->Begin(*frontend, method, *std::move(request))
                   : call->Refuse(request.status());
    };
    auto request = ParseRequest(*method, *buffer, kInlineExpansionBytesMax);
    if (absl::IsResourceExhausted(request.status())) {
      inflater->Post([=] { begin(ParseRequest(*method, *buffer, kMessageBytesMax)); });
    } else {
      begin(std::move(request));
    }
    return call.get();
  }
};

class GenericService final : public grpc::CallbackGenericService {
 public:
  GenericService(Frontend* frontend, StandardServices* standard)
      : frontend_(frontend), standard_(standard) {}

  grpc::ServerGenericBidiReactor* CreateReactor(
      grpc::GenericCallbackServerContext* context) override {
    if (auto* const relay = standard_->Serve(context->method())) return relay;
    const std::span<const MethodInfo> all = AllMethods();
    const auto found = std::ranges::find(all, context->method(), &MethodInfo::grpc_path);
    const MethodInfo* const method = found != all.end() && found->streams() ? &*found : nullptr;
    const auto call = std::make_shared<StreamGrpcCall>(context, method);
    if (method != nullptr) {
      call->Begin(*frontend_, method, nullptr);
    } else {
      call->Refuse(UnimplementedError(context->method()));
    }
    return call.get();
  }

 private:
  Frontend* const frontend_;
  StandardServices* const standard_;
};

}  // namespace

GrpcServices::GrpcServices(Frontend* frontend, Executor* executor, ArrivingRequests& arriving,
                           grpc::ServerBuilder& builder)
    : inflater_(executor->NewThreadStrand("etcd inflate")),
      unary_(std::make_unique<UnaryService>(frontend, inflater_.get(), arriving)),
      standard_(builder, std::make_unique<UnaryService>(frontend, inflater_.get(), arriving)),
      others_(std::make_unique<GenericService>(frontend, &standard_)) {
  builder.AddChannelArgument(GRPC_ARG_ENABLE_PER_MESSAGE_DECOMPRESSION, 0);
  builder.RegisterService(unary_.get());
  builder.RegisterCallbackGenericService(others_.get());
}

}  // namespace flotilla::etcd
