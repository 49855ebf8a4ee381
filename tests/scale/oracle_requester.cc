// flotilla_oracle_requester LISTEN HTTP_LISTEN DATA_DIRECTORY JOIN: a whole node, without the
// client API, that joins a cluster as a learner of the directory and only requests timestamps.
//
// It prints a line once it is ready. For each number on its standard input, it then requests one
// timestamp after the other for that many milliseconds, and prints how many it got. Each is one
// request to the oracle. It exits at the end of the input. oracle.py starts it.

#include <absl/synchronization/mutex.h>
#include <fmt/format.h>
#include <grpcpp/grpcpp.h>
#include <rocksdb/env.h>

#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <future>
#include <iostream>
#include <memory>
#include <span>
#include <thread>

#include "base/logger.h"
#include "base/real_executor.h"
#include "node/node.h"
#include "raft/transport/grpc_transport.h"
#include "server/net/ports.h"

namespace flotilla {
namespace {

constexpr Duration kTimeout = std::chrono::seconds(30);

void ExitUnlessOk(const Status& status) {
  if (status.ok()) return;
  fmt::print(stderr, "error: {}\n", MessageOf(status));
  std::_Exit(1);
}

void Report(std::uint64_t count) {
  fmt::print("{}\n", count);
  std::fflush(stdout);
}

// Requests timestamps until `end`, and then fulfils `done` with their number.
void Request(Node* node, const Clock* clock, MonoTime end, std::uint64_t count,
             std::promise<std::uint64_t> done) {
  if (clock->Now() >= end) return done.set_value(count);
  node->TakeTimestamps(1, end + kTimeout,
                       [=, done = std::move(done)](const StatusOr<Timestamp>& taken) mutable {
                         ExitUnlessOk(taken.status());
                         Request(node, clock, end, count + 1, std::move(done));
                       });
}

void Serve(Node* node, const Clock* clock) {
  for (const MonoTime end = clock->Now() + kTimeout; !node->Ready();) {
    if (clock->Now() > end) ExitUnlessOk(Error(Reason::kNotReady, "could not join the cluster"));
    std::this_thread::sleep_for(std::chrono::milliseconds(20));
  }
  Report(0);
  for (int ms = 0; std::cin >> ms;) {
    std::promise<std::uint64_t> done;
    std::future<std::uint64_t> count = done.get_future();
    Request(node, clock, clock->Now() + std::chrono::milliseconds(ms), 0, std::move(done));
    Report(count.get());
  }
}

int Main(std::span<char*> arguments) {
  if (arguments.size() != 5) {
    fmt::print(stderr, "usage: {} LISTEN HTTP_LISTEN DATA_DIRECTORY JOIN\n", arguments[0]);
    return 2;
  }
  absl::SetMutexDeadlockDetectionMode(absl::OnDeadlockCycle::kIgnore);
  RealClock clock;
  RealExecutor executor(1);
  World world;
  world.logger = NullLogger();
  raft::PeerLinkOptions links;
  links.direct = true;
  raft::GrpcTransport transport(links, &executor, world.logger, SeedFromSystem());
  world.executor = &executor;
  world.clock = &clock;
  world.transport = &transport;
  world.env = rocksdb::Env::Default();
  world.seed = SeedFromSystem();
  NodeOptions options;
  options.advertise_address = arguments[1];
  options.data_directory = arguments[3];
  options.join = {arguments[4]};
  options.joining.promote = false;
  options.weight = 0;
  options.quiesce_after = std::chrono::seconds(3);
  options.log.segment_bytes = 1 << 20;
  const StatusOr<std::unique_ptr<Node>> node = Node::Open(options, world);
  ExitUnlessOk(node.status());
  Ports ports({arguments[1], arguments[2], grpc::Status::OK},
              {.executor = &executor,
               .clock = &clock,
               .logger = world.logger,
               .accept_direct = std::bind_front(&raft::GrpcTransport::AcceptDirect, &transport)});
  grpc::ServerBuilder builder;
  builder.AddChannelArgument(GRPC_ARG_KEEPALIVE_PERMIT_WITHOUT_CALLS, 1);
  builder.AddChannelArgument(GRPC_ARG_HTTP2_MIN_RECV_PING_INTERVAL_WITHOUT_DATA_MS, 500);
  builder.RegisterService(transport.service());
  ExitUnlessOk(ports.OpenGrpc(builder));
  const std::unique_ptr<grpc::Server> server = builder.BuildAndStart();
  if (!server) ExitUnlessOk(Error(Reason::kInternal, "cannot start the gRPC server"));
  ports.AcceptGrpc();
  (*node)->Start(ExitUnlessOk);
  Serve(node->get(), &clock);
  // Its data is of no further use.
  std::_Exit(0);
}

}  // namespace
}  // namespace flotilla

int main(int argc, char** argv) { return flotilla::Main({argv, static_cast<std::size_t>(argc)}); }
