#include "server/incoming/standard_services.h"

#include <grpcpp/ext/health_check_service_server_builder_option.h>

#include <utility>
#include <vector>

#include "server/incoming/decompress.h"
#include "server/net/refused_call.h"

namespace flotilla {
namespace {

class WithoutPlugins final : public grpc::ServerBuilderOption {
  void UpdateArguments(grpc::ChannelArguments* /*arguments*/) override {}
  void UpdatePlugins(std::vector<std::unique_ptr<grpc::ServerBuilderPlugin>>* plugins) override {
    plugins->clear();
  }
};

class Relay : public grpc::ServerGenericBidiReactor {
 public:
  Relay(StandardServer* server, std::string method) : server_(server), method_(std::move(method)) {
    StartRead(&request_);
  }

 protected:
  StandardServer* const server_;
  const std::string method_;
  grpc::ByteBuffer request_;
  grpc::ByteBuffer response_;

 private:
  virtual void Forward() = 0;

  void OnReadDone(bool ok) final {
    if (!ok) return Finish(grpc::Status::OK);
    const grpc::Status status = DecompressRequest(request_, StandardServer::kRequestBytesMax);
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
    grpc::Slice request;
    if (const grpc::Status read = request_.DumpToSingleSlice(&request); !read.ok())
      return Finish(read);
    server_->Call(method_, std::string(request.begin(), request.end()),
                  [this](const StatusOr<std::string>& response) {
                    if (!response.ok()) {
                      return Finish({static_cast<grpc::StatusCode>(response.status().code()),
                                     std::string(response.status().message())});
                    }
                    const grpc::Slice bytes(*response);
                    response_ = grpc::ByteBuffer(&bytes, 1);
                    StartWrite(&response_);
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
    server_->stub().PrepareBidiStreamingCall(&context_, method_, {}, &inner_);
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
    : inner_(listed) {
  outer.SetOption(std::make_unique<WithoutPlugins>());
  outer.SetOption(std::make_unique<grpc::HealthCheckServiceServerBuilderOption>(nullptr));
}

grpc::ServerGenericBidiReactor* StandardServices::CreateReactor(
    grpc::GenericCallbackServerContext* context) {
  const std::string& method = context->method();
  if (method.starts_with("/etcdserverpb.")) {
    return new RefusedCall({grpc::StatusCode::UNIMPLEMENTED,
                            "flotilla: this port has the native API; for etcd's, use the address "
                            "of the node's --etcd-listen"});
  }
  if (!StandardServer::Serves(method)) return CallbackGenericService::CreateReactor(context);
  if (method == StandardServer::kHealthWatchPath) return new WatchRelay(&inner_, method);
  return new MessageRelay(&inner_, method);
}

}  // namespace flotilla
