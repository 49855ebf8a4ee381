#include "server/incoming/standard_services.h"

#include <grpcpp/ext/health_check_service_server_builder_option.h>
#include <grpcpp/ext/proto_server_reflection_plugin.h>

#include <utility>
#include <vector>

#include "server/incoming/decompress.h"

namespace flotilla {
namespace {

constexpr int kReflectionThreadsMax = 16;
constexpr std::size_t kStandardRequestBytesMax = 64 << 10;
constexpr char kHealthWatchPath[] = "/grpc.health.v1.Health/Watch";

class WithoutPlugins final : public grpc::ServerBuilderOption {
  void UpdateArguments(grpc::ChannelArguments* /*arguments*/) override {}
  void UpdatePlugins(std::vector<std::unique_ptr<grpc::ServerBuilderPlugin>>* plugins) override {
    plugins->clear();
  }
};

class Relay : public grpc::ServerGenericBidiReactor {
 public:
  Relay(grpc::GenericStub* stub, std::string method) : stub_(stub), method_(std::move(method)) {
    StartRead(&request_);
  }

 protected:
  grpc::GenericStub* const stub_;
  const std::string method_;
  grpc::ByteBuffer request_;
  grpc::ByteBuffer response_;

 private:
  virtual void Forward() = 0;

  void OnReadDone(bool ok) final {
    if (!ok) return Finish(grpc::Status::OK);
    const grpc::Status status = DecompressRequest(request_, kStandardRequestBytesMax);
    status.ok() ? Forward() : Finish(status);
  }
  void OnDone() final { delete this; }
};

// Each request has one response, and needs no earlier one.
class MessageRelay final : public Relay {
 public:
  using Relay::Relay;

 private:
  void Forward() override {
    const auto context = std::make_shared<grpc::ClientContext>();
    stub_->UnaryCall(context.get(), method_, {}, &request_, &response_,
                     [this, context](const grpc::Status& status) {
                       status.ok() ? StartWrite(&response_) : Finish(status);
                     });
  }
  void OnWriteDone(bool /*ok*/) override { StartRead(&request_); }
};

// One request has a stream of responses.
class WatchRelay final : public Relay {
 public:
  using Relay::Relay;

 private:
  struct Inner final : grpc::ClientBidiReactor<grpc::ByteBuffer, grpc::ByteBuffer> {
    explicit Inner(WatchRelay* relay) : outer(relay) {}
    void OnReadDone(bool ok) override { ok ? outer->StartWrite(&outer->response_) : RemoveHold(); }
    void OnDone(const grpc::Status& status) override { outer->Finish(status); }

    WatchRelay* const outer;
  };

  void Forward() override {
    stub_->PrepareBidiStreamingCall(&context_, method_, {}, &inner_);
    inner_.StartWriteLast(&request_, {});
    inner_.StartRead(&response_);
    inner_.AddHold();
    inner_.StartCall();
  }
  void OnWriteDone(bool /*ok*/) override { inner_.StartRead(&response_); }
  void OnCancel() override { context_.TryCancel(); }

  grpc::ClientContext context_;
  Inner inner_{this};
};

}  // namespace

StandardServices::StandardServices(grpc::ServerBuilder& outer,
                                   const std::vector<std::string>& listed)
    : inner_(StartInner(listed)), stub_(inner_->InProcessChannel({})) {
  outer.SetOption(std::make_unique<WithoutPlugins>());
  outer.SetOption(std::make_unique<grpc::HealthCheckServiceServerBuilderOption>(nullptr));
}

std::unique_ptr<grpc::Server> StandardServices::StartInner(const std::vector<std::string>& listed) {
  grpc::EnableDefaultHealthCheckService(true);
  grpc::reflection::InitProtoReflectionServerBuilderPlugin();
  grpc::ServerBuilder builder;
  builder.SetResourceQuota(grpc::ResourceQuota().SetMaxThreads(kReflectionThreadsMax));
  for (const std::string& name : listed) {
    listed_.emplace_back(nullptr).Add("/" + name + "/Unused", {});
    builder.RegisterService(&listed_.back());
  }
  return builder.BuildAndStart();
}

grpc::ServerGenericBidiReactor* StandardServices::CreateReactor(
    grpc::GenericCallbackServerContext* context) {
  const std::string& method = context->method();
  if (!Serves(method)) return CallbackGenericService::CreateReactor(context);
  if (method == kHealthWatchPath) return new WatchRelay(&stub_, method);
  return new MessageRelay(&stub_, method);
}

}  // namespace flotilla
