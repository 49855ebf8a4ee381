// StandardServer: gRPC's health and reflection services, on a server without a port. Any thread.
#pragma once

#include <grpcpp/generic/generic_stub.h>
#include <grpcpp/grpcpp.h>

#include <cstddef>
#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "server/incoming/bounded_service.h"

namespace flotilla {

class StandardServer {
 public:
  static constexpr char kHealthCheckPath[] = "/grpc.health.v1.Health/Check";
  static constexpr char kHealthWatchPath[] = "/grpc.health.v1.Health/Watch";
  static constexpr std::size_t kRequestBytesMax = 64 << 10;

  // Reflection also lists the services with these full names.
  explicit StandardServer(const std::vector<std::string>& listed);

  static bool Serves(std::string_view path) { return path.starts_with("/grpc."); }
  // Sends one request, and passes on its one response, on any thread.
  void Call(const std::string& path, const std::string& request,
            std::function<void(const StatusOr<std::string>&)> done);
  grpc::GenericStub& stub() { return stub_; }
  grpc::HealthCheckServiceInterface* health() const { return server_->GetHealthCheckService(); }

 private:
  std::unique_ptr<grpc::Server> Start(const std::vector<std::string>& listed);

  // They are never called.
  std::deque<BoundedService> listed_;
  const std::unique_ptr<grpc::Server> server_;
  grpc::GenericStub stub_;
};

}  // namespace flotilla
