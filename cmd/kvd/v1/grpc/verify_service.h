// VerifyService: flotilla.v1.Verification over gRPC's callback API.
#pragma once

#include <grpcpp/grpcpp.h>

#include "flotilla/v1/verify.grpc.pb.h"
#include "shard/verify/verification.h"

namespace flotilla {

class VerifyService final : public v1::Verification::CallbackService {
 public:
  // `verification` outlives the service.
  explicit VerifyService(Verification* verification) : verification_(verification) {}

  grpc::ServerWriteReactor<v1::VerifyShardResponse>* VerifyShard(
      grpc::CallbackServerContext* context, const v1::VerifyShardRequest* request) override;

 private:
  Verification* const verification_;
};

}  // namespace flotilla
