#include "client/internal/transport/grpc_calls.h"

#include <fmt/format.h>
#include <google/protobuf/message.h>
#include <grpc/support/time.h>
#include <grpcpp/generic/generic_stub.h>
#include <grpcpp/impl/codegen/proto_utils.h>

#include <algorithm>
#include <condition_variable>
#include <mutex>

#include "base/check.h"
#include "client/errors.h"

namespace flotilla::client {
namespace {

// gRPC cannot cancel a wait for a connection, so the wait checks its stop token this often.
constexpr Duration kConnectPollInterval = std::chrono::milliseconds(50);

}  // namespace

MonoTime MonotonicNow() { return RealClock().Now(); }

gpr_timespec ToGrpcDeadline(MonoTime deadline) {
  return gpr_time_add(gpr_now(GPR_CLOCK_MONOTONIC),
                      gpr_time_from_nanos((deadline - MonotonicNow()).count(), GPR_TIMESPAN));
}

bool PauseUntil(MonoTime deadline, const std::stop_token& stop) {
  std::mutex mutex;
  std::condition_variable_any stopped;
  std::unique_lock lock(mutex);
  stopped.wait_for(lock, stop, deadline - MonotonicNow(), [] { return false; });
  return !stop.stop_requested();
}

bool AwaitConnection(grpc::Channel& channel, MonoTime deadline, const std::stop_token& stop) {
  while (!stop.stop_requested()) {
    const grpc_connectivity_state state = channel.GetState(/*try_to_connect=*/true);
    if (state != GRPC_CHANNEL_IDLE && state != GRPC_CHANNEL_CONNECTING) return true;
    const MonoTime now = MonotonicNow();
    if (now >= deadline) break;
    channel.WaitForStateChange(state,
                               ToGrpcDeadline(std::min(deadline, now + kConnectPollInterval)));
  }
  return false;
}

grpc::Status CallUnary(const std::shared_ptr<grpc::Channel>& channel, grpc::ClientContext& context,
                       const BlockingWorld::UnaryCall& call) {
  using google::protobuf::Message;
  grpc::CompletionQueue queue;
  const auto reader = grpc::TemplatedGenericStub<Message, Message>(channel).PrepareUnaryCall(
      &context, call.method, *call.request, &queue);
  grpc::Status status;
  reader->StartCall();
  reader->Finish(call.response, &status, &status);
  void* tag = nullptr;
  bool ok = false;
  CHECK(queue.Next(&tag, &ok));
  return status;
}

void DrainQueue(grpc::CompletionQueue& queue) {
  queue.Shutdown();
  void* tag = nullptr;
  bool ok = false;
  while (queue.Next(&tag, &ok)) {
  }
}

Status ExplainGrpcStatus(const grpc::Status& status, const std::string& address) {
  if (status.ok()) return absl::OkStatus();
  const grpc::StatusCode code = status.error_code();
  const bool from_grpc = status.error_details().empty();
  if (from_grpc && code == grpc::StatusCode::DEADLINE_EXCEEDED) {
    return Error(Reason::kDeadlineExceeded, fmt::format("{} did not respond in time", address));
  }
  // These are how gRPC reports a stream that was reset, or a server that has shut down.
  const bool reset =
      from_grpc && (code == grpc::StatusCode::CANCELLED || code == grpc::StatusCode::INTERNAL ||
                    code == grpc::StatusCode::UNKNOWN);
  return FromGrpc(static_cast<int>(reset ? grpc::StatusCode::UNAVAILABLE : code),
                  status.error_message(), status.error_details(), address);
}

}  // namespace flotilla::client
