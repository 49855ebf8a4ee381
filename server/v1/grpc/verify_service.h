// VerifyService: flotilla.v1.Verification over gRPC's callback API.
#pragma once

#include <grpcpp/grpcpp.h>

#include <utility>

#include "flotilla/v1/verify.grpc.pb.h"
#include "node/verify/verification.h"
#include "server/v1/grpc/call_gate.h"

namespace flotilla {

class VerifyService final : public v1::Verification::CallbackService {
 public:
  // `verification` outlives the service.
  explicit VerifyService(Verification* verification, CallGate gate = {})
      : verification_(verification), gate_(std::move(gate)) {}

  grpc::ServerWriteReactor<v1::VerifyShardResponse>* VerifyShard(
      grpc::CallbackServerContext* context, const v1::VerifyShardRequest* request) override;

 private:
  Verification* const verification_;
  const CallGate gate_;
};

}  // namespace flotilla
