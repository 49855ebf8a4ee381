// HealthReporter: publishes the node's readiness through the standard gRPC health service.
//
// It covers the server as a whole (the empty name) and each public service by its full name. gRPC
// sends every update to all watchers, so only changes are passed on. Any thread may call it.
#pragma once

#include <grpcpp/health_check_service_interface.h>

#include <mutex>
#include <string>
#include <vector>

namespace flotilla {

class HealthReporter {
 public:
  // All services start as NOT_SERVING. `health` outlives the reporter.
  HealthReporter(grpc::HealthCheckServiceInterface* health,
                 const std::vector<std::string>& services)
      : health_(health) {
    for (const std::string& service : services) health_->SetServingStatus(service, false);
    health_->SetServingStatus(false);
  }

  void Report(bool serving) {
    const std::scoped_lock lock(mutex_);
    if (stopped_ || serving == serving_) return;
    serving_ = serving;
    health_->SetServingStatus(serving);
  }

  // Reports NOT_SERVING, and ignores all later reports.
  void Stop() {
    const std::scoped_lock lock(mutex_);
    if (serving_) health_->SetServingStatus(false);
    serving_ = false;
    stopped_ = true;
  }

 private:
  grpc::HealthCheckServiceInterface* const health_;
  std::mutex mutex_;
  bool serving_ = false;
  bool stopped_ = false;
};

}  // namespace flotilla
