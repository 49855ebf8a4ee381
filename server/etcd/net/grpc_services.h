// GrpcServices: passes the calls of a gRPC server to the front end. It must outlive that server.
#pragma once

#include <grpcpp/generic/async_generic_service.h>
#include <grpcpp/grpcpp.h>

#include <memory>
#include <vector>

#include "server/etcd/api/frontend.h"
#include "server/incoming/standard_services.h"
#include "server/net/tls_relay.h"

namespace flotilla::etcd {

// The pointers outlive the gRPC server.
struct GrpcWorld {
  Frontend* frontend = nullptr;
  // Null without TLS.
  const TlsRelay* relay = nullptr;
};

class GrpcServices {
 public:
  GrpcServices(GrpcWorld world, Executor& executor, const Frontend::Options& options,
               grpc::ServerBuilder& builder);

  // Call it before gRPC gets the descriptor.
  void AddConnection(int descriptor) { reader_.arriving().AddConnection(descriptor); }

 private:
  RequestReader reader_;
  std::vector<std::unique_ptr<RequestReader::MethodHandler>> handlers_;
  BoundedService unary_{&reader_};
  StandardServices standard_;
  // Streams, and the methods that are not served.
  std::unique_ptr<grpc::CallbackGenericService> others_;
};

}  // namespace flotilla::etcd
