#include "server/incoming/standard_server.h"

#include <grpcpp/ext/proto_server_reflection_plugin.h>

#include <algorithm>
#include <utility>

#include "grpc/health/v1/health.pb.h"

namespace flotilla {
namespace {

constexpr int kReflectionThreadsMax = 16;

}  // namespace

StandardServer::StandardServer(const std::vector<std::string>& listed)
    : server_(Start(listed)), stub_(server_->InProcessChannel({})) {}

std::unique_ptr<grpc::Server> StandardServer::Start(const std::vector<std::string>& listed) {
  grpc::EnableDefaultHealthCheckService(true);
  // This links the descriptor that reflection serves.
  grpc::health::v1::HealthCheckRequest::descriptor();
  grpc::reflection::InitProtoReflectionServerBuilderPlugin();
  grpc::ServerBuilder builder;
  builder.SetResourceQuota(grpc::ResourceQuota().SetMaxThreads(kReflectionThreadsMax));
  for (const std::string& name : listed) {
    listed_.emplace_back(nullptr).Add("/" + name + "/Unused", {});
    builder.RegisterService(&listed_.back());
  }
  return builder.BuildAndStart();
}

void StandardServer::Call(const std::string& path, const std::string& request,
                          std::function<void(const StatusOr<std::string>&)> done) {
  if (request.size() > kRequestBytesMax)
    return done(absl::ResourceExhaustedError("flotilla: the request has more than 64 KiB"));
  if (!std::ranges::all_of(path, [](char one) { return one > ' ' && one <= '~'; })) {
    return done(absl::UnimplementedError("flotilla: there is no such method"));
  }
  struct State {
    grpc::ClientContext context;
    grpc::ByteBuffer request;
    grpc::ByteBuffer response;
  };
  const auto call = std::make_shared<State>();
  const grpc::Slice bytes(request);
  call->request = grpc::ByteBuffer(&bytes, 1);
  stub_.UnaryCall(
      &call->context, path, {}, &call->request, &call->response,
      [call, done = std::move(done)](grpc::Status status) {
        grpc::Slice response;
        if (status.ok()) status = call->response.DumpToSingleSlice(&response);
        if (status.ok()) return done(std::string(response.begin(), response.end()));
        done(Status(static_cast<absl::StatusCode>(status.error_code()), status.error_message()));
      });
}

}  // namespace flotilla
