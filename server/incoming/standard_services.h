// StandardServices: gRPC's health and reflection services, on a server that does not decompress
// requests (decompress.h). They run on an inner server, to which each message is relayed.
//
// Any thread. It must outlive the outer server.
#pragma once

#include <grpcpp/generic/async_generic_service.h>
#include <grpcpp/generic/generic_stub.h>
#include <grpcpp/grpcpp.h>

#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "server/incoming/bounded_service.h"

namespace flotilla {

class StandardServices final : public grpc::CallbackGenericService {
 public:
  // Removes those services from `outer`. Reflection also lists the services with these full names.
  StandardServices(grpc::ServerBuilder& outer, const std::vector<std::string>& listed);

  static bool Serves(const std::string& method) { return method.starts_with("/grpc."); }
  // Other methods are UNIMPLEMENTED.
  grpc::ServerGenericBidiReactor* CreateReactor(
      grpc::GenericCallbackServerContext* context) override;
  grpc::HealthCheckServiceInterface* health() const { return inner_->GetHealthCheckService(); }

 private:
  std::unique_ptr<grpc::Server> StartInner(const std::vector<std::string>& listed);

  // They are never called.
  std::deque<BoundedService> listed_;
  const std::unique_ptr<grpc::Server> inner_;
  grpc::GenericStub stub_;
};

}  // namespace flotilla
