#include "server/etcd/net/standard_services.h"

#include <grpcpp/ext/health_check_service_server_builder_option.h>

#include <atomic>
#include <utility>
#include <vector>

#include "server/etcd/net/decompress.h"

namespace flotilla::etcd {
namespace {

constexpr int kReflectionThreadsMax = 4;
constexpr std::size_t kStandardRequestBytesMax = 64 << 10;
constexpr char kHealthCheckPath[] = "/grpc.health.v1.Health/Check";
constexpr char kHealthWatchPath[] = "/grpc.health.v1.Health/Watch";
// HealthCheckResponse{status: SERVICE_UNKNOWN}
constexpr char kServiceUnknown[] = "\x08\x03";

class WithoutPlugins final : public grpc::ServerBuilderOption {
  void UpdateArguments(grpc::ChannelArguments* /*arguments*/) override {}
  void UpdatePlugins(std::vector<std::unique_ptr<grpc::ServerBuilderPlugin>>* plugins) override {
    plugins->clear();
  }
};

// Each request has one response, and needs no earlier one. The health of this server never changes,
// so a watch is a check that stays open.
class MessageRelay final : public grpc::ServerGenericBidiReactor {
 public:
  MessageRelay(grpc::GenericStub* stub, const std::string& method)
      : stub_(stub),
        watches_(method == kHealthWatchPath),
        method_(watches_ ? kHealthCheckPath : method) {
    StartRead(&request_);
  }

 private:
  void OnReadDone(bool ok) override {
    if (!ok) return Finish(grpc::Status::OK);
    if (const Status status = DecompressRequest(request_, kStandardRequestBytesMax); !status.ok()) {
      return Finish({grpc::StatusCode::INVALID_ARGUMENT, std::string(MessageOf(status))});
    }
    const auto context = std::make_shared<grpc::ClientContext>();
    stub_->UnaryCall(context.get(), method_, {}, &request_, &response_,
                     [this, context](const grpc::Status& status) { OnResponse(status); });
  }
  void OnResponse(const grpc::Status& status) {
    if (watches_ && status.error_code() == grpc::StatusCode::NOT_FOUND) {
      const grpc::Slice unknown{std::string(kServiceUnknown)};
      response_ = grpc::ByteBuffer(&unknown, 1);
    } else if (!status.ok()) {
      return Finish(status);
    }
    StartWrite(&response_);
  }
  void OnWriteDone(bool /*ok*/) override { watches_ ? EndWatch() : StartRead(&request_); }
  void OnCancel() override { EndWatch(); }
  void OnDone() override { delete this; }
  // A watch ends once it has been both answered and canceled.
  void EndWatch() {
    if (half_ended_.exchange(true)) Finish(grpc::Status::CANCELLED);
  }

  grpc::GenericStub* const stub_;
  const bool watches_;
  const std::string method_;
  grpc::ByteBuffer request_;
  grpc::ByteBuffer response_;
  std::atomic<bool> half_ended_ = false;
};

}  // namespace

StandardServices::StandardServices(grpc::ServerBuilder& outer,
                                   std::unique_ptr<grpc::Service> listed)
    : listed_(std::move(listed)),
      inner_(grpc::ServerBuilder()
                 .SetResourceQuota(grpc::ResourceQuota().SetMaxThreads(kReflectionThreadsMax))
                 .RegisterService(listed_.get())
                 .BuildAndStart()),
      stub_(inner_->InProcessChannel({})) {
  outer.SetOption(std::make_unique<WithoutPlugins>());
  outer.SetOption(std::make_unique<grpc::HealthCheckServiceServerBuilderOption>(nullptr));
}

grpc::ServerGenericBidiReactor* StandardServices::Serve(const std::string& method) {
  return method.starts_with("/grpc.") ? new MessageRelay(&stub_, method) : nullptr;
}

}  // namespace flotilla::etcd
