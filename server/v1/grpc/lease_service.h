// flotilla.v1.Leases and flotilla.v1.Locks over gRPC's callback API.
#pragma once

#include <grpcpp/grpcpp.h>

#include <memory>

#include "base/clock.h"
#include "flotilla/v1/lease.grpc.pb.h"
#include "node/node.h"
#include "server/v1/grpc/call_gate.h"

namespace flotilla {

// The pointers outlive the services.
struct LeaseServiceWorld {
  Node* node = nullptr;
  const Clock* clock = nullptr;
  Duration default_timeout = std::chrono::seconds(10);
  CallGate gate = {};
};

std::unique_ptr<v1::Leases::CallbackService> MakeLeaseService(LeaseServiceWorld world);
std::unique_ptr<v1::Locks::CallbackService> MakeLockService(LeaseServiceWorld world);

}  // namespace flotilla
