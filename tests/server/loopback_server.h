// LoopbackServer: a gRPC server on a free loopback port, and a channel to it with default limits.
#pragma once

#include <grpcpp/grpcpp.h>
#include <grpcpp/support/client_interceptor.h>
#include <grpcpp/support/server_interceptor.h>

#include <atomic>
#include <cstdint>
#include <initializer_list>
#include <memory>
#include <string>
#include <utility>
#include <vector>

namespace flotilla {

// Tests change their fakes between calls, and only the socket orders that against the handlers.
// ThreadSanitizer cannot see the socket, so each end of a call also signals through an atomic. An
// end reads only the other end's atomic, which leaves races between handlers visible.
class OrderingInterceptor final : public grpc::experimental::Interceptor {
 public:
  enum End : std::uint8_t { kClient, kServer };
  explicit OrderingInterceptor(End end) : end_(end) {}

  void Intercept(grpc::experimental::InterceptorBatchMethods* batch) override {
    steps_[end_].fetch_add(1, std::memory_order_release);
    static_cast<void>(steps_[end_ == kClient ? kServer : kClient].load(std::memory_order_acquire));
    batch->Proceed();
  }

  struct ClientFactory final : grpc::experimental::ClientInterceptorFactoryInterface {
    Interceptor* CreateClientInterceptor(grpc::experimental::ClientRpcInfo*) override {
      return new OrderingInterceptor(kClient);
    }
  };
  struct ServerFactory final : grpc::experimental::ServerInterceptorFactoryInterface {
    Interceptor* CreateServerInterceptor(grpc::experimental::ServerRpcInfo*) override {
      return new OrderingInterceptor(kServer);
    }
  };

 private:
  static inline std::atomic<unsigned> steps_[2];
  const End end_;
};

class LoopbackServer {
 public:
  // The services must outlive the server.
  LoopbackServer(std::initializer_list<grpc::Service*> services) {
    grpc::ServerBuilder builder;
    int port = 0;
    builder.AddListeningPort("127.0.0.1:0", grpc::InsecureServerCredentials(), &port);
    for (grpc::Service* const service : services) builder.RegisterService(service);
    std::vector<std::unique_ptr<grpc::experimental::ServerInterceptorFactoryInterface>> at_server;
    at_server.push_back(std::make_unique<OrderingInterceptor::ServerFactory>());
    builder.experimental().SetInterceptorCreators(std::move(at_server));
    server_ = builder.BuildAndStart();
    std::vector<std::unique_ptr<grpc::experimental::ClientInterceptorFactoryInterface>> at_client;
    at_client.push_back(std::make_unique<OrderingInterceptor::ClientFactory>());
    channel_ = grpc::experimental::CreateCustomChannelWithInterceptors(
        "127.0.0.1:" + std::to_string(port), grpc::InsecureChannelCredentials(), {},
        std::move(at_client));
  }

  const std::shared_ptr<grpc::Channel>& channel() const { return channel_; }

  // Waits for open calls. Call it before stopping an executor that the services use.
  void Shutdown() { server_->Shutdown(); }

 private:
  std::unique_ptr<grpc::Server> server_;
  std::shared_ptr<grpc::Channel> channel_;
};

}  // namespace flotilla
