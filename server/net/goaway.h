// Sends a gRPC server's clients elsewhere before it shuts down.
#pragma once

#include <grpcpp/server.h>

#include "base/executor.h"

namespace flotilla {

// Shutdown() ends the calls that cross its GOAWAY frame with CANCELLED, which clients do not retry.
// This sends the frame earlier, and blocks for a moment in which such calls are still served. The
// executor must be running.
void AnnounceShutdown(grpc::Server& server, Executor& executor);

}  // namespace flotilla
