#include "server/net/goaway.h"

#include <grpcpp/alarm.h>
#include <grpcpp/grpcpp.h>

#include <chrono>
#include <future>
#include <memory>

namespace flotilla {

// grpc_core::Server::SendGoaways(), for which there is no public function. A grpc_server is an
// object of that class.
[[gnu::weak]] void GrpcSendGoaways(grpc_server* server) asm("_ZN9grpc_core6Server11SendGoawaysEv");

void AnnounceShutdown(grpc::Server& server, Executor& executor) {
  constexpr std::chrono::milliseconds kClientRoundTrip{100};
  // The internals are tested with Debian 12's release only.
  if (GrpcSendGoaways == nullptr || !grpc::Version().starts_with("1.51.")) return;
  const auto sent = std::make_shared<std::promise<void>>();
  const auto received = std::make_shared<std::promise<void>>();
  // It needs an execution context, which the callback of an alarm has.
  grpc::Alarm alarm;
  alarm.Set(gpr_now(GPR_CLOCK_MONOTONIC), [&server, sent](bool /*expired*/) {
    GrpcSendGoaways(server.c_server());
    sent->set_value();
  });
  sent->get_future().wait();
  const std::unique_ptr<Strand> timers = executor.NewStrand("goaway");
  timers->After(kClientRoundTrip, [received] { received->set_value(); });
  received->get_future().wait();
}

}  // namespace flotilla
