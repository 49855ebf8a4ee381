#include "client/internal/transport/grpc_world.h"

#include <fmt/format.h>

#include <optional>
#include <vector>

#include "base/random.h"
#include "base/thread_pool.h"
#include "client/grpc_connector.h"
#include "client/internal/transport/grpc_watch_stream.h"
#include "flotilla/v1/cluster.grpc.pb.h"

namespace flotilla::client {
namespace {

class PoolThread final : public BackgroundThread {
 public:
  PoolThread(std::string name, Closure work)
      : pool_({.name = std::move(name), .threads_at_first = 1, .threads_max = 1}) {
    pool_.Add(std::move(work));
  }
  ~PoolThread() override { pool_.Stop(); }

 private:
  ThreadPool pool_;
};

// It needs no thread: gRPC receives the response while other calls on the channel wait.
class GrpcMemberRequest final : public MemberRequest {
 public:
  GrpcMemberRequest(std::string address, const std::shared_ptr<grpc::Channel>& channel,
                    ClusterCheck* cluster)
      : address_(std::move(address)), cluster_(cluster) {
    cluster_->Prepare(address_, context_);
    call_ = v1::Cluster::Stub(channel).AsyncListNodes(&context_, {}, &queue_);
    call_->Finish(&response_, &status_, this);
  }
  ~GrpcMemberRequest() override {
    context_.TryCancel();
    DrainQueue(queue_);
  }

  std::optional<std::vector<std::string>> Poll() override {
    void* tag = nullptr;
    bool ok = false;
    if (queue_.AsyncNext(&tag, &ok, gpr_time_0(GPR_CLOCK_MONOTONIC)) !=
        grpc::CompletionQueue::GOT_EVENT) {
      return std::nullopt;
    }
    std::vector<std::string> addresses;
    if (!status_.ok()) return addresses;
    cluster_->Learn(address_, context_);
    for (const v1::MemberStatus& member : response_.nodes()) addresses.push_back(member.address());
    return addresses;
  }

 private:
  const std::string address_;
  ClusterCheck* const cluster_;
  grpc::CompletionQueue queue_;
  grpc::ClientContext context_;
  v1::ListNodesResponse response_;
  grpc::Status status_;
  std::unique_ptr<grpc::ClientAsyncResponseReader<v1::ListNodesResponse>> call_;
};

}  // namespace

GrpcWorld::GrpcWorld(const ClientOptions& options, Duration ping_after)
    : tls_(options.tls),
      login_(options.login),
      ping_after_(ping_after),
      cluster_(options.endpoints) {
  if (login_) login_->AddEndpoints(options.endpoints);
}

std::shared_ptr<grpc::Channel> GrpcWorld::ChannelTo(const std::string& address) {
  const std::lock_guard lock(mutex_);
  std::shared_ptr<grpc::Channel>& channel = channels_[address];
  if (!channel) channel = NewChannel(address, ping_after_, tls_.get(), login_.get());
  return channel;
}

std::uint64_t GrpcWorld::NewSeed() { return SeedFromSystem(); }

std::unique_ptr<BackgroundThread> GrpcWorld::StartThread(std::string name, Closure work) {
  return std::make_unique<PoolThread>(std::move(name), std::move(work));
}

Status GrpcWorld::Connect(const std::string& address, MonoTime deadline,
                          const std::stop_token& stop) {
  if (AwaitConnection(*ChannelTo(address), deadline, stop)) return absl::OkStatus();
  if (stop.stop_requested()) return StoppedByCaller();
  return Error(Reason::kDeadlineExceeded,
               fmt::format("{} did not accept a connection in time", address));
}

bool GrpcWorld::IsConnected(const std::string& address) {
  return ChannelTo(address)->GetState(/*try_to_connect=*/false) == GRPC_CHANNEL_READY;
}

void GrpcWorld::OnFailure(const std::string& address) {
  // A new channel connects immediately, whereas the old one would fail until its back-off is over.
  const std::lock_guard lock(mutex_);
  const auto found = channels_.find(address);
  if (found != channels_.end() &&
      found->second->GetState(/*try_to_connect=*/false) == GRPC_CHANNEL_TRANSIENT_FAILURE) {
    channels_.erase(found);
  }
}

Status GrpcWorld::Call(const std::string& address, const UnaryCall& call, MonoTime deadline,
                       const std::stop_token& stop) {
  grpc::ClientContext context;
  context.set_deadline(ToGrpcDeadline(deadline));
  cluster_.Prepare(address, context);
  const std::stop_callback cancel(stop, [&context] { context.TryCancel(); });
  return ExplainGrpcStatus(CallUnary(ChannelTo(address), context, call), address);
}

std::unique_ptr<WatchStream> GrpcWorld::OpenWatch(const std::string& address,
                                                  const std::stop_token& stop) {
  return std::make_unique<GrpcWatchStream>(address, ChannelTo(address), cluster_, stop);
}

std::unique_ptr<MemberRequest> GrpcWorld::RequestMembers(const std::string& address) {
  return std::make_unique<GrpcMemberRequest>(address, ChannelTo(address), &cluster_);
}

}  // namespace flotilla::client
