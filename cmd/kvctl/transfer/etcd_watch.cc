#include "cmd/kvctl/transfer/etcd_watch.h"

#include <fmt/format.h>
#include <grpcpp/generic/generic_stub.h>

#include <utility>

namespace flotilla::kvctl {
namespace {

// After the first event, Next() collects more up to these bounds, so that they share a commit.
constexpr Duration kEtcdWatchLinger = std::chrono::milliseconds(20);
constexpr std::size_t kEtcdWatchBytes = 8 << 20;

}  // namespace

StatusOr<std::unique_ptr<EtcdWatch>> EtcdWatch::Open(EtcdSource& source, std::int64_t after) {
  std::unique_ptr<EtcdWatch> watch;
  RETURN_IF_ERROR(source.Run([&](const EtcdEndpoint& endpoint, MonoTime deadline) {
    watch.reset(new EtcdWatch(source, endpoint, after));
    return watch->Start(deadline);
  }));
  return watch;
}

EtcdWatch::EtcdWatch(EtcdSource& source, EtcdEndpoint endpoint, std::int64_t after)
    : source_(source), endpoint_(std::move(endpoint)), after_(after) {}

EtcdWatch::~EtcdWatch() {
  context_.TryCancel();
  client::DrainQueue(queue_);
}

Status EtcdWatch::Start(MonoTime deadline) {
  using Stub = grpc::TemplatedGenericStub<etcdserverpb::WatchRequest, etcdserverpb::WatchResponse>;
  static const std::string kMethod = "/etcdserverpb.Watch/Watch";
  source_.AddMetadata(context_);
  stream_ = Stub(endpoint_.channel).PrepareCall(&context_, kMethod, &queue_);
  stream_->StartCall(this);
  RETURN_IF_ERROR(Await(deadline));

  etcdserverpb::WatchRequest request;
  etcdserverpb::WatchCreateRequest& create = *request.mutable_create_request();
  create.set_key(kEtcdUnbounded);
  create.set_range_end(kEtcdUnbounded);
  // One revision early, because etcd may omit the deletions at exactly its compaction revision.
  create.set_start_revision(after_);
  stream_->Write(request, this);
  RETURN_IF_ERROR(Await(deadline));

  stream_->Read(&response_, this);
  RETURN_IF_ERROR(Await(deadline));
  RETURN_IF_ERROR(CheckResponse());
  stream_->Read(&response_, this);
  return absl::OkStatus();
}

Status EtcdWatch::Await(MonoTime deadline) {
  void* tag = nullptr;
  bool ok = false;
  const auto result = queue_.AsyncNext(&tag, &ok, client::ToGrpcDeadline(deadline));
  if (result == grpc::CompletionQueue::TIMEOUT) {
    return Error(Reason::kDeadlineExceeded, endpoint_.address + " did not respond in time");
  }
  if (ok) return absl::OkStatus();
  return Error(Reason::kUnreachable, fmt::format("the watch at {} broke", endpoint_.address));
}

Status EtcdWatch::CheckResponse() {
  if (response_.compact_revision() != 0) {
    return Error(Reason::kTimestampTooOld,
                 fmt::format("etcd was compacted at revision {}", response_.compact_revision()));
  }
  if (!response_.canceled()) return source_.CheckCluster(response_.header(), endpoint_);
  // etcd refuses to create a watch if the token has expired.
  return Error(
      response_.created() ? Reason::kUnauthenticated : Reason::kUnreachable,
      fmt::format("{} cancelled the watch: {}", endpoint_.address, response_.cancel_reason()));
}

StatusOr<std::vector<mvccpb::Event>> EtcdWatch::Next(Duration wait) {
  // Other calls notice a silent member much sooner than the pings of this stream do.
  if (source_.latest_endpoint_ != endpoint_.index) {
    return Error(Reason::kUnreachable, endpoint_.address + " has stopped responding");
  }
  std::vector<mvccpb::Event> events;
  MonoTime deadline = client::MonotonicNow() + wait;
  for (std::size_t bytes = 0; bytes < kEtcdWatchBytes;) {
    const Status received = Await(deadline);
    if (ReasonOf(received) == Reason::kDeadlineExceeded) break;
    RETURN_IF_ERROR(received);
    RETURN_IF_ERROR(CheckResponse());
    for (mvccpb::Event& event : *response_.mutable_events()) {
      if (event.kv().mod_revision() <= after_) continue;
      if (events.empty()) deadline = client::MonotonicNow() + kEtcdWatchLinger;
      bytes += event.ByteSizeLong();
      events.push_back(std::move(event));
    }
    stream_->Read(&response_, this);
  }
  return events;
}

}  // namespace flotilla::kvctl
