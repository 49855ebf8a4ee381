// ScanReactor: KV.Scan, page by page through the gateway.
#pragma once

#include <grpcpp/grpcpp.h>

#include <memory>

#include "base/clock.h"
#include "server/memory/metered_gateway.h"
#include "server/metrics/metrics.h"
#include "server/v1/codec/api_codec.h"
#include "server/v1/grpc/call_gate.h"
#include "server/v1/grpc/unsent_bytes.h"
#include "shard/api/gateway.h"

namespace flotilla {

class ScanReactor final : public grpc::ServerWriteReactor<v1::ScanResponse> {
 public:
  // Lives until gRPC is done with it and no page is under way.
  static ScanReactor* Start(MeteredGateway route, UnsentBytes unsent, const Clock* clock,
                            const v1::ScanRequest& request, CallAdmission admission,
                            MonoTime deadline, RequestTimer timer);

  void OnWriteDone(bool ok) override;
  void OnDone() override { self_ = nullptr; }

 private:
  class Page;

  ScanReactor(MeteredGateway route, UnsentBytes unsent, const Clock* clock,
              const v1::ScanRequest& request, MonoTime deadline, RequestTimer timer);

  void AskForPage();
  void OnPage(GatewayAnswer answer);
  void End(const Status& status);

  const MeteredGateway route_;
  UnsentBytes unsent_;
  const Clock* const clock_;
  v1::ScanRequest request_;
  const MonoTime deadline_;
  const MonoTime paced_until_;
  const bool limited_;
  std::uint64_t rows_left_;
  RequestTimer timer_;
  CallAdmission admission_;
  ScanToken scan_;
  v1::ScanResponse page_;
  std::shared_ptr<ScanReactor> self_;
};

}  // namespace flotilla
