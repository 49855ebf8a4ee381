#include "server/v1/grpc/diagnostics_service.h"

#include <utility>

#include "flotilla/v1/diagnostics.grpc.pb.h"

namespace flotilla {
namespace {

class DiagnosticsService final : public v1::Diagnostics::CallbackService {
 public:
  explicit DiagnosticsService(DiagnosticsServiceWorld world) : world_(std::move(world)) {}

  grpc::ServerUnaryReactor* Diagnose(grpc::CallbackServerContext* context,
                                     const v1::DiagnoseRequest* request,
                                     v1::DiagnoseResponse* response) override {
    GuardedCall* const call = world_.gate.Begin(context, request);
    if (call->refused()) return call;
    world_.collector->Diagnose(*request, call->permit(),
                               [call, response](StatusOr<v1::DiagnoseResponse> result) {
                                 if (result.ok()) response->Swap(&*result);
                                 call->End(result.status());
                               });
    return call;
  }

  grpc::ServerUnaryReactor* DescribeNode(grpc::CallbackServerContext* context,
                                         const v1::DescribeNodeRequest* request,
                                         v1::DescribeNodeResponse* response) override {
    GuardedCall* const call = world_.gate.Begin(context, request);
    if (call->refused()) return call;
    response->set_configuration(world_.configuration);
    world_.node->Info([this, call, response](const NodeInfo& info) {
      response->set_metrics(world_.render_metrics(info));
      call->End(absl::OkStatus());
    });
    return call;
  }

 private:
  const DiagnosticsServiceWorld world_;
};

}  // namespace

std::unique_ptr<grpc::Service> MakeDiagnosticsService(DiagnosticsServiceWorld world) {
  return std::make_unique<DiagnosticsService>(std::move(world));
}

}  // namespace flotilla
