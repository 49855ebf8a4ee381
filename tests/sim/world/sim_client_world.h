// SimClientWorld: the world of the client library's watches, leases and locks in the simulator.
//
// A request or response that meets a partition is lost, and the caller times out. The end of a node
// resets its connections. Watches end in the WatchSession that kvd has behind gRPC. Unary calls use
// the default keyspace, and skip access control.
#pragma once

#include <memory>
#include <string>
#include <utility>

#include "client/internal/transport/blocking_world.h"
#include "tests/sim/world/sim_cluster.h"
#include "tests/sim/world/sim_threads.h"

namespace flotilla::sim {

class SimClientWorld final : public client::BlockingWorld {
 public:
  // The pointers outlive it. Its threads must have ended before it is destroyed.
  SimClientWorld(SimNetwork* network, SimCluster* cluster, ProcessId process, std::uint64_t seed)
      : network_(network),
        cluster_(cluster),
        process_(process),
        random_(seed),
        threads_(&network->loop(), process) {}

  ProcessId process() const { return process_; }
  bool idle() const { return threads_.idle(); }

  MonoTime Now() const override { return network_->loop().now(); }
  bool PauseUntil(MonoTime deadline, const std::stop_token& stop) override;
  std::uint64_t NewSeed() override { return random_.Next(); }
  std::unique_ptr<client::BackgroundThread> StartThread(std::string, Closure work) override {
    return threads_.Start(std::move(work));
  }
  Status Connect(const std::string& address, MonoTime deadline,
                 const std::stop_token& stop) override;
  bool IsConnected(const std::string& address) override {
    return cluster_->running(cluster_->MachineAt(address));
  }
  void OnFailure(const std::string&) override {}
  Status Call(const std::string& address, const UnaryCall& call, MonoTime deadline,
              const std::stop_token& stop) override;
  std::unique_ptr<client::WatchStream> OpenWatch(const std::string& address,
                                                 const std::stop_token& stop) override;
  std::unique_ptr<client::MemberRequest> RequestMembers(const std::string& address) override;

 private:
  class Link;
  class Stream;
  class Members;

  SimNetwork* const network_;
  SimCluster* const cluster_;
  const ProcessId process_;
  Random random_;
  SimThreads threads_;
};

}  // namespace flotilla::sim
