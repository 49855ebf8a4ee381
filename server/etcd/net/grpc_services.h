// GrpcServices: passes the calls of a gRPC server to the front end. It must outlive that server.
#pragma once

#include <grpcpp/generic/async_generic_service.h>
#include <grpcpp/grpcpp.h>

#include <memory>

#include "server/etcd/api/frontend.h"
#include "server/etcd/net/arriving_requests.h"
#include "server/etcd/net/standard_services.h"

namespace flotilla::etcd {

class GrpcServices {
 public:
  GrpcServices(Frontend* frontend, Executor* executor, ArrivingRequests& arriving,
               grpc::ServerBuilder& builder);

 private:
  std::unique_ptr<Strand> inflater_;
  std::unique_ptr<grpc::Service> unary_;
  StandardServices standard_;
  // Streams, and the methods that are not served.
  std::unique_ptr<grpc::CallbackGenericService> others_;
};

}  // namespace flotilla::etcd
