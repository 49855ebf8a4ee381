#include "client/internal/transport/grpc_watch_stream.h"

#include <fmt/format.h>

#include <utility>

#include "client/internal/transport/grpc_calls.h"

namespace flotilla::client {
namespace {

// A stream that has ended has its status at hand. This only bounds the wait for it.
constexpr Duration kWatchStatusTimeout = std::chrono::seconds(1);

}  // namespace

GrpcWatchStream::GrpcWatchStream(std::string address, std::shared_ptr<grpc::Channel> channel,
                                 const ClusterCheck& cluster, const std::stop_token& stop)
    : address_(std::move(address)),
      channel_(std::move(channel)),
      cancel_on_stop_(stop, [this] { context_.TryCancel(); }) {
  cluster.Prepare(address_, context_);
}

GrpcWatchStream::~GrpcWatchStream() {
  if (call_ && !finished_) {
    context_.TryCancel();
    Finish().IgnoreError();
  }
  DrainQueue(queue_);
}

Status GrpcWatchStream::Start(const v1::WatchCreate& create, MonoTime deadline) {
  call_ = v1::Watches::Stub(channel_).PrepareAsyncWatch(&context_, &queue_);
  call_->StartCall(this);
  if (!Await(deadline)) return Finish();
  v1::WatchRequest request;
  *request.add_create() = create;
  call_->Write(request, this);
  return Await(deadline) ? absl::OkStatus() : Finish();
}

StatusOr<v1::WatchUpdate*> GrpcWatchStream::Read(MonoTime deadline) {
  while (next_update_ == response_.updates_size()) {
    next_update_ = 0;
    call_->Read(&response_, this);
    if (!Await(deadline)) return Finish();
  }
  return response_.mutable_updates(next_update_++);
}

bool GrpcWatchStream::Await(MonoTime deadline) {
  void* tag = nullptr;
  bool ok = false;
  if (queue_.AsyncNext(&tag, &ok, ToGrpcDeadline(deadline)) == grpc::CompletionQueue::GOT_EVENT) {
    return ok;
  }
  timed_out_ = true;
  context_.TryCancel();
  queue_.Next(&tag, &ok);
  return false;
}

Status GrpcWatchStream::Finish() {
  finished_ = true;
  grpc::Status status;
  call_->Finish(&status, this);
  Await(MonotonicNow() + kWatchStatusTimeout);
  if (timed_out_) {
    return Error(Reason::kDeadlineExceeded, fmt::format("{} did not respond in time", address_));
  }
  if (status.ok()) {
    return Error(Reason::kUnreachable, fmt::format("{} has closed the watch", address_));
  }
  return ExplainGrpcStatus(status, address_);
}

}  // namespace flotilla::client
