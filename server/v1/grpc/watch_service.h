// WatchService: flotilla.v1.Watches over gRPC's callback API.
#pragma once

#include <grpcpp/grpcpp.h>

#include <memory>

#include "flotilla/v1/watch.grpc.pb.h"
#include "server/incoming/request_reader.h"
#include "server/v1/grpc/call_gate.h"
#include "server/v1/session/watch_session.h"

namespace flotilla {

// All pointers outlive the service. The gate supplies each stream's caller.
std::unique_ptr<grpc::Service> MakeWatchService(WatchSession::World world, RequestReader* reader,
                                                CallGate gate);

}  // namespace flotilla
