// RefusedCall: the reactor of a generic gRPC call that ends at once with an error.
#pragma once

#include <grpcpp/generic/async_generic_service.h>

namespace flotilla {

class RefusedCall final : public grpc::ServerGenericBidiReactor {
 public:
  explicit RefusedCall(const grpc::Status& status) { Finish(status); }
  void OnDone() override { delete this; }
};

}  // namespace flotilla
