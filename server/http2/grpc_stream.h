// gRPC's protocol on an HTTP/2 stream: length-prefixed messages, compression, deadlines and status.
#pragma once

#include <memory>

#include "base/clock.h"
#include "base/executor.h"
#include "server/http2/grpc_call.h"
#include "server/http2/session.h"

namespace flotilla::http2 {

// The pointers outlive the streams.
struct GrpcWorld {
  const GrpcOptions* options = nullptr;
  // It expands large compressed requests.
  Strand* inflater = nullptr;
};

bool IsGrpcRequest(const Fields& request);

// The stream reaches its handler through GatheringTurn::AtEnd(), so a turn must be active whenever
// its session runs or is destroyed.
std::unique_ptr<Stream> NewGrpcStream(Stream::Place place, const Fields& request, GrpcWorld world,
                                      std::shared_ptr<Mailbox> connection, MonoTime now);

}  // namespace flotilla::http2
