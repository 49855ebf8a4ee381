#include "server/incoming/request_reader.h"

#include <grpcpp/impl/codegen/server_callback_handlers.h>

#include <utility>

#include "base/check.h"
#include "base/turn.h"
#include "server/incoming/decompress.h"
#include "server/incoming/element_count.h"

namespace flotilla {
namespace {

// It deletes itself when the read has ended. Unlike a reactor's read, it needs no other thread.
class PendingRead : grpc_completion_queue_functor {
 public:
  using MethodHandler = RequestReader::MethodHandler;

  PendingRead(RequestReader* reader, RequestReader::Method method,
              const MethodHandler::HandlerParameter& call)
      : grpc_completion_queue_functor{},
        reader_(reader),
        method_(method),
        call_(call),
        position_(reader->arriving().Add(call.server_context, ReadKind::kUnary)) {
    functor_run = [](grpc_completion_queue_functor* tag, int ok) {
      static_cast<PendingRead*>(tag)->OnRead(ok != 0);
    };
    inlineable = 1;
  }

  void Start() {
    grpc_op read{};
    read.op = GRPC_OP_RECV_MESSAGE;
    read.data.recv_message.recv_message = &CoreBufferOf(bytes_);
    grpc_completion_queue_functor* const tag = this;
    if (grpc_call_start_batch(call_.call->call(), &read, 1, tag, nullptr) != GRPC_CALL_OK) {
      OnRead(false);
    }
  }

 private:
  void OnRead(bool ok) {
    ArrivingRequests& arriving = reader_->arriving();
    if (!arriving.Remove(position_, bytes_.Length())) return End(arriving.options().refusal);
    if (!ok) return End(grpc::Status::CANCELLED);
    if (const auto expanded = RequestReader::ExpandSmall(bytes_)) {
      return reader_->RunWithOthers(call_.call->call(),
                                    [this, status = *expanded] { End(status); });
    }
    reader_->ExpandLarge(&bytes_, std::bind_front(&PendingRead::End, this));
  }

  void End(grpc::Status status) {
    const std::unique_ptr<PendingRead> self(this);
    if (status.ok()) status = reader_->CheckElements(bytes_, *method_.request);
    if (status.ok()) return Run(*method_.handler);
    grpc::internal::CallbackUnaryHandler<grpc::ByteBuffer, grpc::ByteBuffer> refuser(
        [&status](grpc::CallbackServerContext* context, auto... /*messages*/) {
          grpc::ServerUnaryReactor* const reactor = context->DefaultReactor();
          reactor->Finish(status);
          return reactor;
        });
    Run(refuser);
  }

  void Run(MethodHandler& handler) {
    grpc::Status status;
    void* state = nullptr;
    void* const request = handler.Deserialize(
        call_.call->call(), std::exchange(CoreBufferOf(bytes_), nullptr), &status, &state);
    handler.RunHandler(
        {call_.call, call_.server_context, request, status, state, call_.call_requester});
  }

  RequestReader* const reader_;
  const RequestReader::Method method_;
  const MethodHandler::HandlerParameter call_;
  const ArrivingRequests::Position position_;
  grpc::ByteBuffer bytes_;
};

}  // namespace

struct RequestReader::Marker : grpc_completion_queue_functor {
  explicit Marker(RequestReader* owner) : grpc_completion_queue_functor{}, reader(owner) {
    functor_run = [](grpc_completion_queue_functor* tag, int /*ok*/) {
      const std::unique_ptr<Marker> marker(static_cast<Marker*>(tag));
      marker->reader->RunReady();
    };
    inlineable = 1;
  }

  RequestReader* const reader;
};

RequestReader::RequestReader(Executor& executor, ArrivingRequests::Options options,
                             ElementLimit elements, grpc::ServerBuilder& builder)
    : elements_(std::move(elements)),
      arriving_(executor, std::move(options)),
      inflater_(executor.NewThreadStrand("inflate")) {
  builder.SetMaxReceiveMessageSize(static_cast<int>(arriving_.options().message_bytes_max));
  builder.AddChannelArgument(GRPC_ARG_ENABLE_PER_MESSAGE_DECOMPRESSION, 0);
}

void RequestReader::RunWithOthers(grpc_call* call, Closure handler) {
  {
    const MutexLock lock(mutex_);
    ready_.push_back(std::move(handler));
    if (ready_.size() > 1) return;
  }
  // An empty batch completes at once, behind the events that are already in gRPC's queue.
  const grpc_call_error started =
      grpc_call_start_batch(call, nullptr, 0, new Marker(this), nullptr);
  CHECK(started == GRPC_CALL_OK);
}

void RequestReader::RunReady() {
  std::vector<Closure> handlers;
  {
    const MutexLock lock(mutex_);
    handlers.swap(ready_);
  }
  const GatheringTurn turn;
  for (Closure& handler : handlers) handler();
}

void RequestReader::ReadAndRun(Method method, const MethodHandler::HandlerParameter& call) {
  (new PendingRead(this, method, call))->Start();
}

std::optional<grpc::Status> RequestReader::ExpandSmall(grpc::ByteBuffer& message) {
  grpc::Status status = DecompressRequest(message, kInlineExpansionBytesMax);
  if (status.error_code() == grpc::StatusCode::RESOURCE_EXHAUSTED) return std::nullopt;
  return status;
}

void RequestReader::ExpandLarge(grpc::ByteBuffer* message,
                                UniqueFunction<void(const grpc::Status&)> done) {
  inflater_->Post([this, message, done = std::move(done)]() mutable {
    done(DecompressRequest(*message, arriving_.options().message_bytes_max));
  });
}

grpc::Status RequestReader::CheckElements(grpc::ByteBuffer& message,
                                          const google::protobuf::Descriptor& type) const {
  const std::size_t count_max = elements_.count_max;
  return count_max != 0 && HasTooManyElements(message, type, count_max) ? elements_.refusal
                                                                        : grpc::Status();
}

}  // namespace flotilla
