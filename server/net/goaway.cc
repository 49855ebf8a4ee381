#include "server/net/goaway.h"

#include <grpcpp/alarm.h>
#include <grpcpp/grpcpp.h>

#include <chrono>
#include <future>
#include <memory>

#include "server/net/pending_connections.h"

namespace flotilla {

// grpc_core::Server::SendGoaways(), for which there is no public function. A grpc_server is an
// object of that class, in gRPC 1.51 as in 1.83.
[[gnu::weak]] void GrpcSendGoaways(grpc_server* server) asm("_ZN9grpc_core6Server11SendGoawaysEv");

namespace {

constexpr Duration kDisconnectTime = std::chrono::seconds(1);
constexpr int kDisconnectPolls = 20;

bool SendGoaways(grpc::Server& server) {
  if (GrpcSendGoaways == nullptr) return false;
  const auto sent = std::make_shared<std::promise<void>>();
  // It needs an execution context, which the callback of an alarm has.
  grpc::Alarm alarm;
  alarm.Set(gpr_now(GPR_CLOCK_MONOTONIC), [&server, sent](bool /*expired*/) {
    GrpcSendGoaways(server.c_server());
    sent->set_value();
  });
  sent->get_future().wait();
  return true;
}

}  // namespace

Duration DisconnectClients(grpc::Server& server, const std::string& address, Executor& executor) {
  if (!SendGoaways(server)) return kDisconnectTime;
  constexpr Duration kPause = kDisconnectTime / kDisconnectPolls;
  const std::unique_ptr<Strand> timers = executor.NewStrand("goaway");
  for (int i = 0; i < kDisconnectPolls && HasConnectionsTo(address); ++i) {
    const auto elapsed = std::make_shared<std::promise<void>>();
    timers->After(kPause, [elapsed] { elapsed->set_value(); });
    elapsed->get_future().wait();
  }
  return kPause;
}

void ShutDownWithin(grpc::Server& server, Duration patience) {
  server.Shutdown(gpr_time_add(gpr_now(GPR_CLOCK_MONOTONIC),
                               gpr_time_from_nanos(patience.count(), GPR_TIMESPAN)));
}

}  // namespace flotilla
