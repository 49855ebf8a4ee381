// StandardServices: gRPC's health and reflection services, on a server that does not decompress
// requests (decompress.h). They run on an inner server, to which each message is relayed.
//
// Any thread. It must outlive the outer server.
#pragma once

#include <grpcpp/generic/async_generic_service.h>
#include <grpcpp/generic/generic_stub.h>
#include <grpcpp/grpcpp.h>

#include <memory>
#include <string>

namespace flotilla::etcd {

class StandardServices {
 public:
  // Removes those services from `outer`. Reflection lists `listed`, which is never called.
  StandardServices(grpc::ServerBuilder& outer, std::unique_ptr<grpc::Service> listed);

  // Null if the method belongs to another service.
  grpc::ServerGenericBidiReactor* Serve(const std::string& method);

 private:
  const std::unique_ptr<grpc::Service> listed_;
  const std::unique_ptr<grpc::Server> inner_;
  grpc::GenericStub stub_;
};

}  // namespace flotilla::etcd
