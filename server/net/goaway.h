// Sends a gRPC server's clients elsewhere before it shuts down.
#pragma once

#include <grpcpp/server.h>

#include <string>

#include "base/executor.h"

namespace flotilla {

// Shutdown() ends the calls that cross its GOAWAY frame with CANCELLED, which clients do not retry.
// This sends the frame earlier, and blocks until the connections to `address` have closed, for a
// second at most. It returns the time that Shutdown() should then allow.
//
// The executor must be running, and the listener stopped.
Duration DisconnectClients(grpc::Server& server, const std::string& address, Executor& executor);

// Shutdown(), which cancels the calls that remain after `patience`.
void ShutDownWithin(grpc::Server& server, Duration patience);

}  // namespace flotilla
