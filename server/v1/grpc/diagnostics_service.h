// flotilla.v1.Diagnostics over gRPC's callback API.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "server/diagnostics/collector.h"
#include "server/v1/grpc/call_gate.h"

namespace flotilla {

// The pointers outlive the service.
struct DiagnosticsServiceWorld {
  Node* node = nullptr;
  diagnostics::Collector* collector = nullptr;
  std::string configuration;
  std::function<std::string(const NodeInfo&)> render_metrics;
  CallGate gate;
};

std::unique_ptr<grpc::Service> MakeDiagnosticsService(DiagnosticsServiceWorld world);

}  // namespace flotilla
