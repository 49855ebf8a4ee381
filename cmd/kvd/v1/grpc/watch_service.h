// WatchService: flotilla.v1.Watches over gRPC's callback API.
#pragma once

#include <grpcpp/grpcpp.h>

#include <memory>

#include "base/clock.h"
#include "cmd/kvd/v1/grpc/call_gate.h"
#include "flotilla/v1/watch.grpc.pb.h"
#include "shard/api/feeds.h"
#include "shard/api/gateway.h"

namespace flotilla {

// The pointers outlive the service.
std::unique_ptr<grpc::Service> MakeWatchService(Feeds* feeds, Gateway* gateway, const Clock* clock,
                                                CallGate gate);

}  // namespace flotilla
