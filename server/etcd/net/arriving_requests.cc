#include "server/etcd/net/arriving_requests.h"

#include <grpcpp/impl/codegen/server_callback_handlers.h>

#include <algorithm>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "server/etcd/api/errors.h"
#include "server/etcd/api/requests.h"
#include "server/net/grpc_calls.h"

namespace flotilla::etcd {
namespace {

constexpr Duration kArrivalCheckPeriod = std::chrono::milliseconds(10);

grpc::Status ArrivalRefusal() {
  const Status error = ErrorOf(Failure::kTooManyRequests);
  return {static_cast<grpc::StatusCode>(error.code()), std::string(MessageOf(error))};
}

grpc::ServerUnaryReactor* FinishRefused(grpc::CallbackServerContext* context,
                                        const grpc::ByteBuffer* /*request*/,
                                        grpc::ByteBuffer* /*response*/) {
  grpc::ServerUnaryReactor* const reactor = context->DefaultReactor();
  reactor->Finish(ArrivalRefusal());
  return reactor;
}

}  // namespace

// It deletes itself when the read has ended. Unlike a reactor's read, it needs no other thread.
class ArrivingRequests::PendingRead : grpc_completion_queue_functor {
 public:
  PendingRead(ArrivingRequests* owner, MethodHandler* unary,
              const MethodHandler::HandlerParameter& call)
      : grpc_completion_queue_functor{},
        owner_(owner),
        unary_(unary),
        call_(call),
        position_(owner->Add(call)) {
    functor_run = &OnRead;
    inlineable = 1;
  }

  void Start() {
    grpc_op read{};
    read.op = GRPC_OP_RECV_MESSAGE;
    read.data.recv_message.recv_message = &bytes_;
    grpc_completion_queue_functor* const tag = this;
    if (grpc_call_start_batch(call_.call->call(), &read, 1, tag, nullptr) != GRPC_CALL_OK) {
      OnRead(tag, 0);
    }
  }

 private:
  static void OnRead(grpc_completion_queue_functor* tag, int ok) {
    std::unique_ptr<PendingRead>(static_cast<PendingRead*>(tag))->RunHandler(ok != 0);
  }
  void RunHandler(bool ok) {
    const bool admitted = owner_->Remove(position_);
    MethodHandler& handler = admitted ? *unary_ : *owner_->refuser_;
    grpc::Status status;
    void* state = nullptr;
    void* const request = handler.Deserialize(call_.call->call(), bytes_, &status, &state);
    if (!ok) status = grpc::Status::CANCELLED;
    if (!admitted) status = grpc::Status::OK;  // A refusal needs no request.
    handler.RunHandler(
        {call_.call, call_.server_context, request, status, state, call_.call_requester});
  }

  ArrivingRequests* const owner_;
  MethodHandler* const unary_;
  const MethodHandler::HandlerParameter call_;
  const Position position_;
  grpc_byte_buffer* bytes_ = nullptr;
};

class ArrivingRequests::Handler final : public MethodHandler {
 public:
  Handler(ArrivingRequests* owner, std::unique_ptr<MethodHandler> unary)
      : owner_(owner), unary_(std::move(unary)) {}

  void RunHandler(const HandlerParameter& call) override {
    (new PendingRead(owner_, unary_.get(), call))->Start();
  }

 private:
  ArrivingRequests* const owner_;
  const std::unique_ptr<MethodHandler> unary_;
};

ArrivingRequests::ArrivingRequests(Executor& executor, std::size_t calls_max,
                                   MemoryPressure pressure)
    : calls_max_(calls_max),
      pressure_(std::move(pressure)),
      refuser_(new grpc::internal::CallbackUnaryHandler<grpc::ByteBuffer, grpc::ByteBuffer>(
          FinishRefused)),
      strand_(executor.NewStrand("etcd arrivals")) {}

std::unique_ptr<ArrivingRequests::MethodHandler> ArrivingRequests::Wrap(
    std::unique_ptr<MethodHandler> unary) {
  return std::make_unique<Handler>(this, std::move(unary));
}

void ArrivingRequests::AddConnection(int descriptor) {
  const MutexLock lock(mutex_);
  counters_.Add(descriptor);
}

ArrivingRequests::Position ArrivingRequests::Add(const MethodHandler::HandlerParameter& call) {
  const MutexLock lock(mutex_);
  const auto position =
      entries_.insert(entries_.end(), {.call = call.call->call(), .context = call.server_context});
  ScheduleCheck();
  return position;
}

bool ArrivingRequests::Remove(Position position) {
  const MutexLock lock(mutex_);
  const bool refused = position->refused;
  entries_.erase(position);
  return !refused;
}

void ArrivingRequests::ScheduleCheck() {
  if (entries_.empty() || std::exchange(check_scheduled_, true)) return;
  strand_->After(kArrivalCheckPeriod, [this] { RefuseExcess(); });
}

std::vector<ArrivingRequests::Entry*> ArrivingRequests::FindExcess(bool is_short) {
  std::map<std::string, std::vector<Entry*>> by_connection;
  for (Entry& entry : entries_) {
    if (!std::exchange(entry.slow, true) || entry.refused) continue;
    by_connection[ClientAddressOf(*entry.context)].push_back(&entry);
  }
  std::vector<Entry*> excess;
  // A call's rank is the number of older ones on its connection.
  std::multimap<std::size_t, Entry*> by_rank;
  for (const auto& [address, calls] : by_connection) {
    const std::uint64_t received = counters_.BytesFrom(address);
    for (std::size_t rank = 0; Entry* const entry : calls) {
      if (entry->calls == 0) entry->received_before = received;
      entry->calls = std::max(entry->calls, calls.size());
      // Smaller calls pass it meanwhile.
      const std::size_t others = is_short ? calls_max_ / 8 : calls_max_;
      if (received > entry->received_before + (entry->calls + others) * kMessageBytesMax) {
        excess.push_back(entry);
      } else if (is_short) {
        by_rank.emplace(rank++, entry);
      }
    }
  }
  for (std::size_t kept = 0; const auto& [rank, entry] : by_rank) {
    if (kept++ >= calls_max_) excess.push_back(entry);
  }
  return excess;
}

void ArrivingRequests::RefuseExcess() {
  const bool is_short = pressure_();
  std::vector<grpc_call*> refused;
  {
    const MutexLock lock(mutex_);
    check_scheduled_ = false;
    ScheduleCheck();
    for (Entry* const entry : FindExcess(is_short)) {
      entry->refused = true;
      grpc_call_ref(entry->call);
      refused.push_back(entry->call);
    }
  }
  for (grpc_call* const call : refused) {
    const grpc::Status error = ArrivalRefusal();
    grpc_call_cancel_with_status(call, static_cast<grpc_status_code>(error.error_code()),
                                 error.error_message().c_str(), nullptr);
    grpc_call_unref(call);
  }
}

}  // namespace flotilla::etcd
