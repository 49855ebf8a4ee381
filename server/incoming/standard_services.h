// StandardServices: gRPC's health and reflection services, on a server that does not decompress
// requests (decompress.h). They run on an inner server, to which each message is relayed.
//
// Any thread. It must outlive the outer server.
#pragma once

#include <grpcpp/generic/async_generic_service.h>
#include <grpcpp/grpcpp.h>

#include <string>
#include <vector>

#include "server/incoming/standard_server.h"

namespace flotilla {

class StandardServices final : public grpc::CallbackGenericService {
 public:
  // Removes those services from `outer`. Reflection also lists the services with these full names.
  StandardServices(grpc::ServerBuilder& outer, const std::vector<std::string>& listed);

  // Other methods are UNIMPLEMENTED.
  grpc::ServerGenericBidiReactor* CreateReactor(
      grpc::GenericCallbackServerContext* context) override;
  grpc::HealthCheckServiceInterface* health() const { return inner_.health(); }

 private:
  StandardServer inner_;
};

}  // namespace flotilla
