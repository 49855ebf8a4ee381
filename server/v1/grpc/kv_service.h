// KvService: flotilla.v1.KV over gRPC's callback API. Thin: everything is the gateway's.
#pragma once

#include <grpcpp/grpcpp.h>

#include <memory>

#include "base/clock.h"
#include "flotilla/v1/kv.grpc.pb.h"
#include "server/incoming/request_reader.h"
#include "server/metrics/metrics.h"
#include "server/v1/grpc/call_gate.h"
#include "server/v1/session/pipeline_session.h"
#include "shard/api/gateway.h"

namespace flotilla {

// All pointers outlive the service.
std::unique_ptr<v1::KV::CallbackService> MakeKvService(const PipelineSession::Options& options,
                                                       Gateway* gateway, const Clock* clock,
                                                       RequestMetrics* metrics,
                                                       RequestReader* reader, CallGate gate = {});

}  // namespace flotilla
