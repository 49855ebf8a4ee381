// flotilla_echo ADDRESS: a gRPC server that responds to KV.Get and KV.Put at once, and stores
// nothing. What a unary call costs here is the cost of the gRPC library alone.

#include <grpcpp/grpcpp.h>

#include <cstdio>
#include <string>

#include "base/grpc_threads.h"
#include "flotilla/v1/cluster.grpc.pb.h"
#include "flotilla/v1/kv.grpc.pb.h"

namespace flotilla::bench {
namespace {

grpc::ServerUnaryReactor* Succeed(grpc::CallbackServerContext* context) {
  grpc::ServerUnaryReactor* const reactor = context->DefaultReactor();
  reactor->Finish(grpc::Status::OK);
  return reactor;
}

class EchoKv final : public v1::KV::CallbackService {
  grpc::ServerUnaryReactor* Get(grpc::CallbackServerContext* context,
                                const v1::GetRequest* /*request*/,
                                v1::GetResponse* response) override {
    response->set_found(true);
    response->set_value(std::string(256, 'v'));
    response->set_version(1);
    return Succeed(context);
  }
  grpc::ServerUnaryReactor* Put(grpc::CallbackServerContext* context,
                                const v1::PutRequest* /*request*/,
                                v1::PutResponse* response) override {
    response->set_version(1);
    return Succeed(context);
  }
};

// flotilla_bench sends unary calls to the node that leads the first shard.
class EchoCluster final : public v1::Cluster::CallbackService {
  grpc::ServerUnaryReactor* Status(grpc::CallbackServerContext* context,
                                   const v1::StatusRequest* /*request*/,
                                   v1::StatusResponse* response) override {
    v1::GroupStatus& group = *response->add_groups();
    group.set_group_id(2);
    group.set_role(v1::ROLE_LEADER);
    return Succeed(context);
  }
};

}  // namespace
}  // namespace flotilla::bench

int main(int argc, char** argv) {
  if (argc != 2) {
    std::fputs("usage: flotilla_echo HOST:PORT\n", stderr);
    return 2;
  }
  const flotilla::GrpcThreads threads;
  flotilla::bench::EchoKv kv;
  flotilla::bench::EchoCluster cluster;
  grpc::ServerBuilder builder;
  builder.AddListeningPort(argv[1], grpc::InsecureServerCredentials());
  builder.RegisterService(&kv).RegisterService(&cluster);
  const std::unique_ptr<grpc::Server> server = builder.BuildAndStart();
  if (server == nullptr) return 1;
  server->Wait();
  return 0;
}
