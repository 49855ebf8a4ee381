// Blocking gRPC calls with deadlines on the machine's monotonic clock.
#pragma once

#include <grpcpp/grpcpp.h>

#include <stop_token>
#include <string>

#include "base/clock.h"
#include "base/status.h"
#include "client/internal/transport/blocking_world.h"

namespace flotilla::client {

MonoTime MonotonicNow();
// The same instant as gRPC takes it.
gpr_timespec ToGrpcDeadline(MonoTime deadline);
// Blocks until `deadline`. Returns false if a stop was requested first.
bool PauseUntil(MonoTime deadline, const std::stop_token& stop);

// Waits until the channel is connected or was refused. Returns false if the deadline or a stop
// request came first.
bool AwaitConnection(grpc::Channel& channel, MonoTime deadline, const std::stop_token& stop);
grpc::Status CallUnary(const std::shared_ptr<grpc::Channel>& channel, grpc::ClientContext& context,
                       const BlockingWorld::UnaryCall& call);
// Shuts the queue down, and waits for the operations in it. Their calls must have been cancelled.
void DrainQueue(grpc::CompletionQueue& queue);
// Converts the status of a call. A failure of gRPC itself becomes UNREACHABLE.
Status ExplainGrpcStatus(const grpc::Status& status, const std::string& address);

}  // namespace flotilla::client
