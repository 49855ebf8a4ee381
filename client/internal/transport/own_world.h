// OwnWorld: real threads, the real clock and gRPC, for a client that nobody gave a world. Internal.
#pragma once

#include "base/clock.h"
#include "base/real_executor.h"
#include "client/grpc_connector.h"

namespace flotilla::client {

struct OwnWorld {
  OwnWorld(std::shared_ptr<Tls> tls, std::shared_ptr<Login> login)
      : connector(std::move(tls), std::move(login)) {}

  RealClock clock;
  RealExecutor executor{1};  // timers only
  GrpcConnector connector;   // destroyed first: waits for the last callbacks
};

}  // namespace flotilla::client
